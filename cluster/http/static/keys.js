// Keyboard shortcuts and the dialog that lists them. They rest while somebody types or a dialog is open.

import { element, find } from "./dom.js";
import { dialog } from "./ui.js";

const TYPING = "textarea, select, [contenteditable], input:not([type=checkbox], [type=radio], [type=button])";
const SEQUENCE_MS = 1_500;

let groups = [];
let begun = { key: null, at: 0 }; // the first key of a sequence such as "g b"

/** Adds shortcuts under a heading, and returns a function that removes them. Each is `[keys, what it does, run]`, where
 * `keys` is a value of `event.key` ("j", "?", "Escape") or two of them in a row ("g b"). One without `run` is only listed.
 * The group that was added last wins. */
export function shortcuts(title, entries) {
  const group = { title, entries };
  groups = [group, ...groups];
  return () => {
    groups = groups.filter((other) => other !== group);
  };
}

export function showShortcuts() {
  const line = ([keys, does]) =>
    element(
      "div",
      {},
      element("dt", {}, does),
      element(
        "dd",
        {},
        keys.split(" ").map((key) => element("kbd", {}, key)),
      ),
    );
  const section = ({ title, entries }) =>
    element("section", {}, element("h3", {}, title), element("dl", {}, entries.map(line)));
  dialog({
    title: "Keyboard shortcuts",
    body: element("div", { class: "shortcuts" }, groups.map(section)),
    isWide: true,
  });
}

addEventListener("keydown", (event) => {
  const isCombined = (event.ctrlKey || event.metaKey || event.altKey) && !event.getModifierState("AltGraph");
  // For a moment, the focus can stay in a field of a dialog that has been closed.
  const isTyping = event.target.matches?.(TYPING) && !event.target.closest("dialog");
  if (event.defaultPrevented || isCombined || event.key === "Shift" || isTyping || find("dialog[open]")) return;
  const entries = groups.flatMap((group) => group.entries).filter(([, , run]) => run);
  const typed = begun.key && event.timeStamp - begun.at < SEQUENCE_MS ? `${begun.key} ${event.key}` : event.key;
  begun = { key: entries.some(([keys]) => keys.startsWith(`${typed} `)) ? typed : null, at: event.timeStamp };
  const found = entries.find(([keys]) => keys === typed);
  if (!found) return;
  event.preventDefault();
  found[2](event);
});
