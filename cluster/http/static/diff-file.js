// One file of a diff: its header, its lines and their comments. The lines are drawn in blocks, each only once it comes
// near the screen, so a long diff costs little more than a short one.

import { earlierComment, lineName } from "./diff-comments.js";
import { Rows } from "./diff-rows.js";
import { element, render } from "./dom.js";
import { count, plural, withCode } from "./format.js";
import { badge, button, icon } from "./ui.js";

export const HEADER = -1; // stands for the file's header among the indexes of its rows
const BLOCK_ROWS = 100;
const EXPAND_ROWS = 20;
const COMMENT_CONTEXT = 3; // rows that are shown around a comment
const LINE_CHARS = 2_000; // the rest of a line is shown on request
const QUOTE_CHARS = 2_000; // the server cuts it further, after it has looked for secrets
const MARKS = { changed: "diff-changed", invisible: "diff-invisible" }; // the styles that are not kinds of syntax
const STATUS_TONES = { added: "good", deleted: "bad", renamed: "accent" };

export class DiffFile {
  rows = null;
  stops = [HEADER]; // the indexes of the rows that are shown, in the order in which keys visit them
  #lines = element("div", { key: "lines", class: "diff-lines" });
  #blocks = new Map();
  #blockOfRow = new Map();
  #threads = new Map(); // comments by the index of their row
  #unsent = [];
  #wholeLines = new Set();
  #isDrawn = false;
  #isCollapsed = false;
  #loading = null;
  #error = null;

  /** `diff` has what the files share: `data`, `comments`, `isSplit`, `load(file)`, `whenNear(element, callback)`. */
  constructor(diff, position, earlier) {
    Object.assign(this, { diff, position, earlier, info: diff.data.files[position] });
    this.element = element("div", { class: "diff-file card", role: "group", "aria-label": this.info.name, "data-file": position });
    this.element.style.minHeight = `calc(${this.#expectedRows() + 2} * var(--diff-row))`;
    diff.whenNear(this.element, () => this.open());
  }

  /** Draws the file. Resolves once its lines are there, unless they are folded. */
  async open() {
    if (!this.#isDrawn) {
      this.#isDrawn = true;
      this.element.style.minHeight = "";
      if (this.info.has_lines && (!this.info.fold || this.#hasLineComments())) this.#load();
      this.draw();
    }
    await this.#loading;
  }

  /** How many pixels it is away from the screen. */
  distance() {
    const { top, bottom } = this.element.getBoundingClientRect();
    return Math.max(0, top - innerHeight, -bottom);
  }

  receive(sections) {
    if (this.rows) this.rows.restyle(sections);
    else this.rows = new Rows(sections);
    this.draw();
  }

  fail(message) {
    this.#error = message;
    this.#loading = null;
    this.draw();
  }

  /** Takes the reviewer's unsent comments on this file. */
  setUnsent(comments) {
    if (JSON.stringify(comments) === JSON.stringify(this.#unsent)) return;
    this.#unsent = comments;
    this.draw();
  }

  get commentCount() {
    return this.earlier.length + this.#unsent.length;
  }

  /** Loads the lines of a folded file, or else collapses the file or opens it again. */
  toggle() {
    if (!this.#isCollapsed && this.info.has_lines && !this.#loading) this.#load();
    else this.#isCollapsed = !this.#isCollapsed;
    this.draw();
    this.focus(HEADER);
  }

  /** Opens the form for a comment on a row or on the file. If there is an unsent one, that is edited. */
  comment(index) {
    const { data, comments } = this.diff;
    const row = this.rows?.all[index];
    const quote = row ? this.rows.text(index).slice(0, QUOTE_CHARS).toWellFormed() : "";
    const place = { commit: data.commit, file: this.info.name, line: row ? row.new || row.old : 0, removed: Boolean(row && !row.new) };
    const existing = this.#threads.get(index)?.unsent.find((other) => row || !other.line);
    this.#isCollapsed = false;
    comments.edit(existing ?? { ...place, since: data.since, quote, text: "" }, () => this.focus(index));
  }

  /** Moves the focus to a row or to the header, and brings that into view. */
  focus(index, block = "nearest") {
    this.#show(this.#blockOfRow.get(index));
    const target = [...this.element.querySelectorAll(`[data-row="${index}"]`)].at(-1);
    target?.focus({ preventScroll: true });
    if (index !== HEADER) target?.scrollIntoView({ block });
    else if (block === "start" || !isOnScreen(this.element.firstChild)) this.element.scrollIntoView({ block });
  }

  draw() {
    if (!this.#isDrawn) return;
    this.#placeComments();
    const blocks = this.#layOut();
    const digits = String(this.rows?.all.length ?? 0).length;
    this.element.style.setProperty("--diff-digits", Math.max(digits, 2));
    render(this.#lines, blocks.map((block) => block.element));
    const top = !this.#isCollapsed && [this.#notes(), this.#thread(HEADER), !this.rows && this.#standIn()];
    render(this.element, this.#header(), top, this.#lines);
    for (const block of blocks) this.#drawBlock(block);
  }

  // --- state ---------------------------------------------------------------------------------------------------------

  get #isSplit() {
    return this.diff.isSplit && this.#sides.length > 1;
  }

  get #sides() {
    return { added: ["new"], deleted: ["old"] }[this.info.status] ?? ["old", "new"];
  }

  #expectedRows() {
    const { has_lines: hasLines, fold, added, removed, status } = this.info;
    return hasLines && !fold ? added + removed + (status === "added" ? 0 : 8) : 3;
  }

  #hasLineComments() {
    return [...this.earlier, ...this.#unsent].some((comment) => comment.line);
  }

  #load() {
    this.#error = null;
    this.#loading = this.diff.load(this);
  }

  #placeComments() {
    this.#threads.clear();
    const add = (kind, comment, index) => {
      if (!this.#threads.has(index)) this.#threads.set(index, { earlier: [], unsent: [] });
      this.#threads.get(index)[kind].push(comment);
      if (index !== HEADER) this.rows.reveal(index - COMMENT_CONTEXT, index + COMMENT_CONTEXT + 1);
    };
    const rowOf = ({ line, removed }) => (line && this.rows ? this.rows.find(line, removed) : HEADER);
    for (const comment of this.earlier) add("earlier", comment, rowOf(comment));
    for (const comment of this.#unsent) {
      const index = rowOf(comment);
      const isOfOtherVersion = comment.removed && comment.since !== this.diff.data.since;
      const isElsewhere = index !== HEADER && isOfOtherVersion && this.rows.text(index) !== comment.quote;
      add("unsent", comment, isElsewhere ? HEADER : index);
    }
  }

  /** Divides what is shown into blocks. A block keeps its element, so that redrawing loses nothing. */
  #layOut() {
    const items = this.rows && !this.#isCollapsed ? this.rows.items(this.#isSplit) : [];
    this.#blockOfRow.clear();
    const blocks = [...Map.groupBy(items, ({ start }) => Math.floor(start / BLOCK_ROWS))].map(([number, its]) => {
      if (!this.#blocks.has(number)) {
        const made = { element: element("div", { key: number }), isShown: !this.#blocks.size };
        this.#blocks.set(number, made);
        this.diff.whenNear(made.element, () => this.#show(made));
      }
      const block = Object.assign(this.#blocks.get(number), { items: its });
      for (const index of its.flatMap(({ cells }) => cells ?? [])) if (index !== null) this.#blockOfRow.set(index, block);
      return block;
    });
    this.stops = [HEADER, ...this.#blockOfRow.keys()];
    return blocks;
  }

  #show(block) {
    if (!block || block.isShown) return;
    block.isShown = true;
    this.#drawBlock(block);
  }

  // --- drawing -------------------------------------------------------------------------------------------------------

  #header() {
    const { name, old_name: oldName, status, added, removed } = this.info;
    const toggle = () => {
      this.#isCollapsed = !this.#isCollapsed;
      this.draw();
      this.element.scrollIntoView({ block: "nearest" });
    };
    const quiet = "quiet small icon-only";
    const chevron = this.#isCollapsed ? "chevron-right" : "chevron-down";
    return element(
      "div",
      { key: "header", class: "diff-header", tabindex: -1, "data-row": HEADER },
      button(`Show ${name}`, { icon: chevron, kind: quiet, "aria-expanded": !this.#isCollapsed, onclick: toggle }),
      element("span", { class: "diff-name" }, oldName && element("span", { class: "muted" }, oldName, " → "), name),
      STATUS_TONES[status] && badge(status, STATUS_TONES[status]),
      this.#isCollapsed && this.commentCount > 0 && badge(count(this.commentCount), "neutral", "comment"),
      element("span", { class: "push" }, lineCounts(added, removed)),
      this.diff.comments.canComment && button(`Comment on ${name}`, { icon: "comment", kind: quiet, onclick: () => this.comment(HEADER) }),
    );
  }

  #notes() {
    const { notes, fold } = this.info;
    const shown = [fold && this.rows ? fold : null, ...notes].filter(Boolean);
    return shown.length > 0 && (!fold || this.rows) && element("p", { key: "notes", class: "diff-notes" }, shown.join(" · "));
  }

  /** What stands in place of lines that are not loaded. */
  #standIn() {
    const { fold, notes, has_lines: hasLines, added } = this.info;
    if (this.#loading) {
      const style = { height: `calc(${this.#expectedRows()} * var(--diff-row))` };
      return element("p", { key: "loading", class: "diff-loading muted", style }, "Loading…");
    }
    if (!fold && !this.#error) return null;
    const label = this.#error ? "Try again" : added === null ? "Show as text" : "Show the change";
    return element(
      "div",
      { key: "fold", class: "diff-fold" },
      this.#error ? element("p", { class: "error", role: "alert" }, withCode(this.#error)) : element("p", {}, withCode(fold)),
      notes.length > 0 && element("p", { class: "muted" }, notes.join(" · ")),
      hasLines && button(label, { kind: "small", onclick: () => this.toggle() }),
    );
  }

  #drawBlock(block) {
    block.element.style.height = block.isShown ? "" : `calc(${block.items.length} * var(--diff-row))`;
    if (block.isShown) render(block.element, block.items.map((item) => (item.cells ? this.#line(item) : this.#gap(item))));
  }

  #line({ start, cells }) {
    const threads = [...new Set(cells)].map((index) => index !== null && this.#thread(index));
    if (cells.length === 1) return [this.#cell(start, this.#sides), threads];
    const [left, right] = cells.map((index, side) =>
      index === null ? element("div", { class: "diff-blank" }) : this.#cell(index, [side ? "new" : "old"]),
    );
    return [element("div", { key: `pair ${start}`, class: "diff-pair" }, left, right), threads];
  }

  #cell(index, sides) {
    const row = this.rows.all[index];
    const kind = row.old && row.new ? "same" : row.new ? "added" : "removed";
    const name = lineName({ line: row.new || row.old, removed: !row.new });
    const numbers = sides.map((side) => element("span", { "data-number": row[side] || "" }));
    const gutter = this.diff.comments.canComment
      ? element("button", { type: "button", class: "diff-gutter", tabindex: -1, "aria-label": `Comment on ${name}`, onclick: () => this.comment(index) }, numbers)
      : element("span", { class: "diff-gutter" }, numbers);
    const code = element("code", { class: "diff-code" }, this.#spans(index));
    const attributes = { key: `${sides} ${index}`, class: `diff-line ${kind}`, tabindex: -1, "data-row": index };
    return element("div", attributes, gutter, code);
  }

  #spans(index) {
    const { spans, isUnended } = this.rows.all[index];
    let room = this.#wholeLines.has(index) ? Infinity : LINE_CHARS;
    const shown = spans.map(([whole, styles]) => {
      const text = whole.slice(0, Math.max(room, 0));
      room -= whole.length;
      return text && styles ? element("span", { class: styles.split(" ").map((style) => MARKS[style] ?? `syntax-${style}`).join(" ") }, text) : text;
    });
    const showAll = () => {
      this.#wholeLines.add(index);
      this.#drawBlock(this.#blockOfRow.get(index));
      this.focus(index);
    };
    return [
      shown,
      room < 0 && button(`Show ${plural(-room, "more character")}`, { kind: "small", onclick: showAll }),
      isUnended && element("span", { class: "diff-unended" }, "No newline at end of file"),
    ];
  }

  #gap({ start, end, heading }) {
    const expand = (from, to) => (event) => {
      this.rows.reveal(from, to);
      this.draw();
      if (!event.target.isConnected) this.focus(from);
    };
    const part = (iconName, where, onclick) =>
      button(`Show ${EXPAND_ROWS} more lines ${where}`, { key: where, icon: iconName, kind: "quiet small icon-only", onclick });
    const isLong = end - start > EXPAND_ROWS;
    return element(
      "div",
      { key: `gap ${start}`, class: "diff-gap" },
      isLong && start > 0 && part("arrow-down", "below the last change", expand(start, start + EXPAND_ROWS)),
      isLong && end < this.rows.all.length && part("arrow-up", "above the next change", expand(end - EXPAND_ROWS, end)),
      button(`Show ${plural(end - start, "unchanged line")}`, { kind: "quiet small", onclick: expand(start, end) }),
      element("code", { class: "truncate muted" }, heading),
    );
  }

  #thread(index) {
    const thread = this.#threads.get(index);
    if (!thread) return null;
    const isAway = (comment) => index === HEADER && comment.line > 0;
    return element(
      "div",
      { key: `thread ${index}`, class: "diff-thread" },
      thread.earlier.map((comment) => earlierComment(comment, index === HEADER ? "" : null)),
      thread.unsent.map((comment) =>
        this.diff.comments.draw(comment, { context: isAway(comment) ? lineName(comment) : null, refocus: () => this.focus(index) }),
      ),
    );
  }
}

/** "+12 −3", without a part that is zero or unknown. */
export function lineCounts(added, removed) {
  return element(
    "span",
    { class: "diff-counts" },
    added > 0 && element("span", { class: "added" }, `+${count(added)}`),
    removed > 0 && element("span", { class: "removed" }, `−${count(removed)}`),
  );
}

/** The icon of a file, in the colour of what happened to it. */
export function statusIcon(status) {
  return icon({ added: "plus", deleted: "x", renamed: "arrow-right" }[status] ?? "file", STATUS_TONES[status] ?? "neutral");
}

export function isOnScreen(shown) {
  const { top, bottom } = shown.getBoundingClientRect();
  return bottom > 0 && top < innerHeight;
}
