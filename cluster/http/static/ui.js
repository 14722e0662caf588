// The components that all views share. Their looks are in style.css. A tone is neutral, accent, good, warn or bad.

import { Failed } from "./api.js";
import { element, find, render } from "./dom.js";
import { count, withCode } from "./format.js";
import { icon } from "./icons.js";

export { icon };

const TOAST_MS = 4_000;
const ERROR_TOAST_MS = 10_000;
const TONE_ICONS = { neutral: "info", accent: "info", good: "check-circle", warn: "alert", bad: "alert" };
const STATE_LOOKS = {
  OPEN: ["circle", "neutral"],
  CLAIMED: ["half-circle", "accent"],
  DONE: ["eye", "warn"],
  ACCEPTED: ["merge", "good"],
  MERGED: ["check-circle", "good"],
  STUCK: ["alert", "bad"],
  DROPPED: ["x-circle", "neutral"],
};

export function badge(text, tone = "neutral", iconName = null) {
  return element("span", { class: `badge tone-${tone}` }, iconName && icon(iconName), text);
}

/** A badge as the views of the server describe it: `{text, tone}`. */
export function statusBadge({ text, tone }) {
  return badge(text, toneOf(tone));
}

/** The tone for one that the server names. */
export function toneOf(name) {
  return { active: "accent", success: "good", warning: "warn", danger: "bad" }[name] ?? "neutral";
}

/** The icon of a task's state, such as "CLAIMED", in its colour. */
export function stateIcon(state) {
  return icon(...STATE_LOOKS[state]);
}

/** A button, or a link that looks like one if it has an `href`. `kind` has any of the words primary, danger, quiet, small
 * and icon-only. `shortcut` shows a key. All other options are attributes. */
export function button(label, { icon: iconName, kind = "", shortcut, ...attributes } = {}) {
  const isIconOnly = kind.includes("icon-only");
  return element(
    attributes.href ? "a" : "button",
    {
      type: attributes.href ? null : "button",
      class: `button ${kind}`,
      ...(isIconOnly && { "aria-label": label, title: label }),
      ...attributes,
    },
    iconName && icon(iconName),
    !isIconOnly && label,
    shortcut && element("kbd", { "aria-hidden": true }, shortcut),
  );
}

/** The button below a list that shows its other `rest` items, or hides them again. */
export function foldButton({ isUnfolded, toggle }, rest) {
  return button(isUnfolded ? "Show fewer" : `Show ${count(rest)} more`, {
    kind: "quiet small",
    "aria-expanded": isUnfolded,
    onclick: toggle,
  });
}

/** A click handler for buttons in a list that changes. The second click of a double click could land on the next entry,
 * and grant a permission unseen. */
export function ignoreSecondClick(event) {
  if (event.detail > 1 && event.target.closest("button")) event.preventDefault();
}

/** A control with its label above it, and a hint below. */
export function field(label, control, hint = null) {
  return element("label", { class: "field" }, label, control, hint && element("small", {}, hint));
}

/** A command for the terminal, with a button that copies it. */
export function command(text) {
  const copy = async (event) => {
    getSelection().selectAllChildren(event.currentTarget.previousSibling);
    try {
      await navigator.clipboard.writeText(text);
      toast("Copied");
    } catch {
      toast("The command is selected. Copy it with your keyboard.", "neutral"); // plain HTTP has no clipboard
    }
  };
  const copier = button("Copy the command", { icon: "copy", kind: "quiet small icon-only", onclick: copy });
  return element("span", { class: "command" }, element("code", {}, text), copier);
}

/** A bar that shows how much of a limit is used. It turns amber near the limit, and red at it. */
export function meter(used, limit, label) {
  const percent = limit > 0 ? Math.min(100, Math.floor((100 * used) / limit)) : 100;
  const tone = percent >= 100 ? "bad" : percent >= 80 ? "warn" : "accent";
  const attributes = { class: `meter tone-${tone}`, role: "meter", "aria-label": label, "aria-valuenow": percent };
  return element("span", attributes, element("span", { style: { width: `${percent}%` } }));
}

/** A coloured line that tells something. */
export function notice(tone, ...children) {
  return element("div", { class: `notice tone-${tone}` }, icon(TONE_ICONS[tone]), element("div", {}, children));
}

/** What stands in place of content that is not there. Strings among the children become paragraphs. */
export function empty(iconName, title, ...children) {
  const parts = children.map((child) => (child && typeof child === "string" ? element("p", {}, child) : child));
  return element("div", { class: "empty" }, icon(iconName), element("strong", {}, title), parts);
}

/** Tells for a few seconds how an action ended. */
export function toast(text, tone = "good") {
  const shown = element("div", { class: `toast tone-${tone}` }, icon(TONE_ICONS[tone]), text);
  find("#toasts").append(shown);
  setTimeout(() => shown.remove(), tone === "bad" ? ERROR_TOAST_MS : TOAST_MS);
}

/** Opens a modal dialog, and returns its element. With `submit` (the label of its button) it is a form, which Ctrl+Enter
 * also sends: it calls `onSubmit(formData)` and closes, unless that throws `Failed`, whose message it then shows. */
export function dialog({ title, body, submit = null, onSubmit = null, isDanger = false, isWide = false }) {
  const error = element("p", { class: "error", role: "alert" });
  let isSending = false;
  const send = async (event) => {
    event.preventDefault();
    if (isSending || !onSubmit) return;
    isSending = true;
    sender.ariaDisabled = "true";
    try {
      await onSubmit(new FormData(form));
      shown.close();
    } catch (failure) {
      if (!(failure instanceof Failed)) throw failure;
      render(error, withCode(failure.message));
      error.scrollIntoView({ block: "nearest" }); // in a low window, it would lie behind the footer
    } finally {
      isSending = false;
      sender.ariaDisabled = null;
    }
  };
  const sendByKey = (event) => {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    form.requestSubmit();
  };
  const kind = isDanger ? "danger" : "primary";
  const sender = submit && button(submit, { type: "submit", kind, onclick: ignoreSecondClick });
  const closer = button(submit ? "Cancel" : "Close", { onclick: () => shown.close() });
  const footer = element("footer", { class: "row" }, closer, sender);
  const form = element(
    "form",
    { class: "stack", onsubmit: send, onkeydown: sendByKey },
    element("h2", { tabindex: submit ? null : -1 }, title),
    body,
    error,
    footer,
  );
  const shown = element(
    "dialog",
    { class: isWide ? "dialog wide" : "dialog", "aria-label": title, onclose: () => shown.remove() },
    form,
  );
  document.body.append(shown);
  shown.showModal();
  return shown;
}
