// The comments that a reviewer has written and not yet sent with a verdict. They are kept in localStorage with every
// keystroke, so they survive a reload and a restart of the server, and all tabs have the same.
//
// A comment is {commit, file, line, removed, since, quote, text}. Line 0 is the whole file. A removed line is one of the
// older side of the diff, which is the reviewed commit `since` if the comment was written in that comparison.

import { COMMENTS } from "./drafts.js";

const listeners = new Set();

/** The unsent comments on all submissions of a task. */
export function storedComments(project, task) {
  try {
    return JSON.parse(localStorage.getItem(storageKey(project, task))) ?? [];
  } catch {
    return [];
  }
}

/** The unsent comments on one submission, as a verdict takes them. */
export function pendingComments(project, task, commit) {
  return storedComments(project, task)
    .filter((comment) => comment.commit === commit)
    .sort((one, other) => one.file.localeCompare(other.file) || one.line - other.line)
    .map(({ file, line, text, quote, removed }) => ({ file, line, text: text.trim(), quote, removed }));
}

/** Stores a comment in place of the one on the same line. Without text, it deletes that one. */
export function storeComment(project, task, comment) {
  const others = storedComments(project, task).filter((other) => placeOf(other) !== placeOf(comment));
  store(project, task, comment.text.trim() ? [...others, comment] : others);
}

/** Deletes the unsent comments on one submission. */
export function clearComments(project, task, commit) {
  store(project, task, storedComments(project, task).filter((comment) => comment.commit !== commit));
}

/** A text that is the same for comments on the same line. */
export function placeOf({ commit, file, line, removed, since }) {
  return JSON.stringify([commit, file, line, removed, removed && since]);
}

/** Calls back when unsent comments change, in this tab or another. Returns a function that ends this. */
export function onComments(callback) {
  listeners.add(callback);
  return () => listeners.delete(callback);
}

function storageKey(project, task) {
  return COMMENTS + JSON.stringify([project, task]);
}

function store(project, task, comments) {
  if (comments.length) localStorage.setItem(storageKey(project, task), JSON.stringify(comments));
  else localStorage.removeItem(storageKey(project, task));
  announce();
}

function announce() {
  for (const callback of [...listeners]) callback();
}

addEventListener("storage", (event) => event.key?.startsWith(COMMENTS) && announce());
