// The transcript of an attempt or a review. It shows the end, and follows it unless the reader has scrolled up.
// Only a stretch of a long transcript is in the page; scrolling moves that stretch.

import { Failed, get, shown, sleep } from "./api.js";
import { element, render } from "./dom.js";
import { Rows, weightOf } from "./transcript-rows.js";
import { button, icon } from "./ui.js";

const ENTRIES_MAX = 400;
const WEIGHT_MAX = 250_000;
const BEHIND_BYTES_MAX = 2_000_000; // a reader who follows skips more than this
const AT_END_PIXELS = 16;
const NEAR_PIXELS = 400;
const GAP_MS = 80;
const RETRY_MS = 1_000;

/** `role` is "work" or "review"; a review is that by `agent` of the attempt with this number. */
export function mount(parent, { project, task, attempt, role, agent, running }) {
  const reviewer = role === "review" ? agent : null;
  const label = reviewer ? `Transcript of ${reviewer}'s review of attempt ${attempt}` : `Transcript of attempt ${attempt}`;
  const transcript = new Transcript({ project, task, attempt, reviewer }, label, running);
  parent.append(transcript.root);
  transcript.run();
  return { update: (options) => transcript.setRunning(options.running), unmount: () => transcript.stop() };
}

class Transcript {
  /** The entries that are in the page, and what the server has said about the file. Null until its first answer. */
  #stretch = null;
  #follows = true;
  /** Whether the file may have grown since the last request began. */
  #isStale = true;
  #isStopped = false;
  #isReadingEarlier = false;
  #failure = null;
  #wake = () => {};
  #query;
  #isRunning;
  #rows = new Rows(() => this.#draw({ keepsPlace: true }));
  #head = element("div", { class: "transcript-head" });
  #list = element("ol", { class: "transcript-rows plain" });
  #foot = element("div", { class: "transcript-foot" });
  #jump = button("Jump to the end", { icon: "arrow-down", kind: "small transcript-jump", hidden: true, onclick: () => this.#jumpTo("end") });
  #box;
  #resizes = new ResizeObserver(() => this.#follows && this.#scrollToEnd());

  constructor(query, label, isRunning) {
    this.#query = query;
    this.#isRunning = isRunning;
    const handlers = { onscroll: () => this.#onScroll(), onkeydown: (event) => this.#onKey(event) };
    const about = { class: "transcript-box", tabindex: 0, role: "log", "aria-live": "off", "aria-label": label };
    this.#box = element("div", { ...about, ...handlers }, this.#head, this.#list, this.#foot);
    this.root = element("div", { class: "transcript" }, this.#box, this.#jump);
    this.#resizes.observe(this.#box);
    this.#draw();
  }

  setRunning(isRunning) {
    if (isRunning === this.#isRunning) return;
    this.#isRunning = isRunning;
    this.#isStale = true;
    this.#draw();
    this.#wake();
  }

  stop() {
    this.#isStopped = true;
    this.#resizes.disconnect();
    this.root.remove();
    this.#wake();
  }

  /** Reads on, for as long as there may be more, and the reader is near it or the page has room for it. */
  async run() {
    for (await shown(); !this.#isStopped; await shown()) {
      const mayHaveMore = this.#isRunning || this.#isStale || this.#isBehind;
      const isWanted = this.#follows || this.#below < NEAR_PIXELS || !(this.#isFull || this.#isBehind);
      if (mayHaveMore && isWanted) {
        await this.#readLater();
        await sleep(this.#failure ? RETRY_MS : GAP_MS);
      } else await new Promise((done) => (this.#wake = done));
    }
  }

  // --- reading -------------------------------------------------------------------------------------------------------

  /** A part of the file, or null if the request failed or the stretch was replaced meanwhile. */
  async #ask(query) {
    const stretch = this.#stretch;
    try {
      const part = await get("local/transcript", { ...this.#query, version: stretch?.version, ...query });
      this.#failure = null;
      return this.#isStopped || stretch !== this.#stretch ? null : part;
    } catch (failure) {
      if (!(failure instanceof Failed)) throw failure;
      this.#failure = failure;
      this.#draw();
      return null;
    }
  }

  async #readLater() {
    const stretch = this.#stretch;
    const skips = this.#follows && stretch?.size - stretch?.end > BEHIND_BYTES_MAX;
    const after = stretch && !skips ? stretch.end : null;
    this.#isStale = false;
    const part = await this.#ask({ after, wait: stretch && this.#isRunning ? "" : null });
    if (!part || (after !== null && after !== stretch.end)) this.#isStale = true;
    else if (after === null || !part.version || part.version !== stretch.version) this.#replace(part, "end");
    else {
      this.#noteWhetherFollowing();
      stretch.size = part.entries.length > 0 ? part.size : stretch.end; // the rest is an entry that is not complete
      stretch.end = part.end;
      stretch.entries = [...stretch.entries.filter(({ at }) => at < part.start), ...part.entries];
      if (this.#follows || this.#below < NEAR_PIXELS) {
        while (this.#isFull) stretch.entries.shift();
        stretch.start = stretch.entries[0]?.at ?? stretch.start;
      }
      this.#draw();
    }
  }

  async #readEarlier() {
    const stretch = this.#stretch;
    const before = stretch.start;
    if (this.#isReadingEarlier) return;
    this.#isReadingEarlier = true;
    const part = await this.#ask({ before });
    this.#isReadingEarlier = false;
    if (!part || before !== stretch.start) return;
    if (part.version !== stretch.version) return this.#replace(part, "end");
    stretch.start = part.start;
    stretch.entries = [...part.entries, ...stretch.entries];
    while (this.#isFull) {
      stretch.end = stretch.entries.pop().at;
      this.#follows = false;
    }
    this.#draw();
  }

  /** `place` is "start" or "end". */
  async #jumpTo(place) {
    const isThere = place === "end" ? !this.#isBehind : this.#stretch.start === 0;
    const part = isThere ? this.#stretch : await this.#ask({ after: place === "start" ? 0 : null });
    if (!part) return;
    this.#box.focus({ preventScroll: true }); // the button that was pressed goes away
    this.#replace(part, place);
  }

  #replace(part, place) {
    this.#stretch = part;
    this.#follows = place === "end";
    this.#show(null);
    if (!this.#follows) this.#box.scrollTop = 0;
    this.#wake();
  }

  get #isBehind() {
    return this.#stretch !== null && this.#stretch.end < this.#stretch.size;
  }

  get #isFull() {
    const entries = this.#stretch?.entries ?? [];
    return entries.length > ENTRIES_MAX || entries.reduce((sum, each) => sum + weightOf(each), 0) > WEIGHT_MAX;
  }

  // --- scrolling -----------------------------------------------------------------------------------------------------

  /** How many pixels are below what is visible. */
  get #below() {
    return this.#box.scrollHeight - this.#box.scrollTop - this.#box.clientHeight;
  }

  #noteWhetherFollowing() {
    if (this.#box.clientHeight > 0) this.#follows = this.#below < AT_END_PIXELS && (this.#follows || !this.#isBehind);
  }

  #scrollToEnd() {
    this.#box.scrollTop = this.#box.scrollHeight;
  }

  #onScroll() {
    this.#noteWhetherFollowing();
    this.#afterMove();
    this.#wake();
  }

  #afterMove() {
    this.#jump.hidden = this.#follows;
    const isNearStart = this.#box.clientHeight > 0 && this.#box.scrollTop < NEAR_PIXELS;
    if (isNearStart && this.#stretch?.start > 0 && !this.#failure && this.#box.isConnected) this.#readEarlier();
  }

  #onKey(event) {
    if (event.target !== this.#box || !this.#stretch || !["Home", "End"].includes(event.key)) return;
    event.preventDefault();
    this.#jumpTo(event.key === "Home" ? "start" : "end");
  }

  // --- drawing -------------------------------------------------------------------------------------------------------

  /** Draws, and keeps the end or the row that the reader sees in view. With `keepsPlace` always that row. */
  #draw({ keepsPlace = false } = {}) {
    const top = this.#box.getBoundingClientRect().top;
    const visible = [...this.#list.children].filter((row) => row.getBoundingClientRect().bottom > top).slice(0, 10);
    if (keepsPlace) this.#follows = false;
    this.#show(visible.map((row) => [row, row.offsetTop]));
  }

  /** `anchors` are rows with their former places. The first that is still there stays where it was on the screen. */
  #show(anchors) {
    const { entries = [], start = 0 } = this.#stretch ?? {};
    const scrolled = this.#box.scrollTop;
    render(
      this.#head,
      start > 0 && button("Show earlier", { kind: "quiet small", onclick: () => this.#readEarlier() }),
      start > 0 && button("Jump to the start", { kind: "quiet small", onclick: () => this.#jumpTo("start") }),
    );
    render(this.#list, this.#rows.of(entries, this.#isRunning && !this.#isBehind));
    render(this.#foot, this.#status(entries.length > 0));
    const [row, place] = anchors?.find(([each]) => each.isConnected) ?? [];
    if (this.#follows) this.#scrollToEnd();
    else if (row && row.offsetTop !== place) this.#box.scrollTop = scrolled + row.offsetTop - place;
    if (anchors) this.#noteWhetherFollowing();
    this.#afterMove();
  }

  #status(hasEntries) {
    if (this.#failure && !this.#failure.isOutage) return element("p", { class: "error" }, this.#failure.message);
    if (this.#stretch?.missing) return element("p", {}, icon("info"), this.#stretch.missing);
    if (!this.#stretch || (this.#isBehind && !this.#follows)) return element("p", {}, "Loading…");
    if (this.#isRunning) return element("p", {}, element("span", { class: "transcript-live pulse" }), "Running");
    return !hasEntries && element("p", {}, icon("info"), "The transcript is empty.");
  }
}
