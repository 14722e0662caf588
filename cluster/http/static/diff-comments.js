// Draws the comments of a diff: those of earlier verdicts, the reviewer's unsent ones, and the form that edits them.

import { placeOf, storeComment, storedComments } from "./comments.js";
import { element } from "./dom.js";
import { ago } from "./format.js";
import { badge, button, toast } from "./ui.js";

/** The reviewer's comments on one task. `redraw` is called when a form opens or closes. */
export class Comments {
  #forms = new Map(); // the open ones by place: the comment as it was, and what to call when it closes

  constructor(project, task, redraw) {
    Object.assign(this, { project, task, redraw, canComment: false, limits: null });
  }

  /** The stored comments, and those that are being written. One that has a form stays as it was, so typing redraws nothing. */
  unsent() {
    const stored = storedComments(this.project, this.task).filter((comment) => !this.#forms.has(placeOf(comment)));
    return [...stored, ...[...this.#forms.values()].map(({ comment }) => ({ ...comment, hasForm: true }))];
  }

  /** Opens the form for a comment, and calls `onClose` afterwards. */
  edit(comment, onClose = () => {}) {
    const others = this.unsent().filter((other) => other.commit === comment.commit && placeOf(other) !== placeOf(comment));
    if (others.length >= this.limits.count) {
      toast(`A review can have ${this.limits.count} comments. Delete one, or add this to another.`, "warn");
      return;
    }
    if (!this.#forms.has(placeOf(comment))) this.#forms.set(placeOf(comment), { comment, onClose });
    this.redraw();
    const input = document.querySelector(`[data-key="${CSS.escape(placeOf(comment))}"] textarea`);
    input?.focus({ preventScroll: true });
    input?.setSelectionRange(input.value.length, input.value.length);
    input?.form.scrollIntoView({ block: "nearest" });
  }

  /** Closes all forms. What was typed is stored already. */
  closeForms() {
    this.#forms.clear();
  }

  /** An unsent comment. `context` names its place if it does not stand at its line. `refocus` is called when it is done. */
  draw(comment, { context = null, canEdit = this.canComment, refocus = () => {} } = {}) {
    if (comment.hasForm) return this.#form(comment);
    const remove = () => {
      this.#store(comment, "");
      refocus();
    };
    const actions = [
      canEdit && button("Edit the comment", { icon: "edit", kind: "quiet small icon-only", onclick: () => this.edit(comment, refocus) }),
      button("Delete the comment", { icon: "trash", kind: "quiet small icon-only", onclick: remove }),
    ];
    const head = [element("strong", {}, "You"), badge("Pending", "warn"), element("span", { class: "push diff-actions" }, actions)];
    return box({ key: placeOf(comment), class: "diff-box pending" }, head, context, comment);
  }

  #store({ hasForm, ...comment }, text) {
    storeComment(this.project, this.task, { ...comment, text });
  }

  #form(comment) {
    const place = placeOf(comment);
    const close = (text) => {
      const { onClose } = this.#forms.get(place);
      this.#forms.delete(place);
      this.#store(comment, text);
      onClose();
    };
    const save = (event) => {
      event.preventDefault();
      close(input.value);
    };
    const onkeydown = (event) => {
      if (event.isComposing) return;
      if (event.key === "Escape" || (event.key === "Enter" && (event.ctrlKey || event.metaKey))) save(event);
    };
    const typed = storedComments(this.project, this.task).find((other) => placeOf(other) === place)?.text ?? "";
    const attributes = { rows: 3, maxlength: this.limits.text_chars, placeholder: "What should change?" };
    const input = element("textarea", { ...attributes, oninput: () => this.#store(comment, input.value) }, typed);
    return element(
      "form",
      { key: place, keep: true, class: "diff-box diff-form", onsubmit: save, onkeydown },
      element("label", { class: "field" }, `Comment on ${lineName(comment)}`, input),
      element(
        "div",
        { class: "row" },
        element("span", { class: "muted small" }, "It is sent when you request changes."),
        element(
          "span",
          { class: "row push" },
          button("Cancel", { kind: "small", onclick: () => close(comment.text) }),
          button("Save", { type: "submit", kind: "small primary", shortcut: "Ctrl ↵" }),
        ),
      ),
    );
  }
}

/** A comment of an earlier verdict. */
export function earlierComment(comment, context = null) {
  const head = [
    element("strong", {}, comment.by === "you" ? "You" : comment.by),
    element("span", { class: "muted" }, "requested this ", ago(comment.given_ms)),
    comment.is_outdated && badge("Line changed since"),
  ];
  return box({ class: "diff-box" }, head, context, comment);
}

/** "line 12", "removed line 12" or "this file". */
export function lineName({ line, removed }) {
  return line ? `${removed ? "removed " : ""}line ${line}` : "this file";
}

function box(attributes, head, context, { quote, text }) {
  return element(
    "div",
    attributes,
    element("div", { class: "diff-box-head" }, head),
    context !== null && [context && element("p", { class: "mono muted" }, context), quote && element("pre", {}, quote)],
    element("p", { class: "diff-box-text" }, text),
  );
}
