// Times, counts and money for people. A figure that is not known (null) is never shown as zero.

import { element, render } from "./dom.js";

export const UNKNOWN = "unknown";
const COMPACT = new Intl.NumberFormat("en", {
  notation: "compact",
  maximumSignificantDigits: 3,
  roundingMode: "trunc",
});
const DOLLARS = new Intl.NumberFormat("en", { style: "currency", currency: "USD" });
const COMMIT_DIGITS = 10;

/** 1234 is "1,234". */
export function count(number) {
  return number.toLocaleString("en");
}

/** "1 task", "2 tasks". */
export function plural(number, noun) {
  return `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
}

/** 1234567 is "1.23M". */
export function tokens(number) {
  return number === null || number === undefined ? UNKNOWN : COMPACT.format(number).replace("K", "k");
}

/** Millionths of a dollar: 1230000 is "$1.23". */
export function money(micros) {
  if (micros === null || micros === undefined) return UNKNOWN;
  return micros > 0 && micros < 5_000 ? "<$0.01" : DOLLARS.format(micros / 1e6);
}

/** "45s", "3m 20s", "2h 5m", "3d 4h". */
export function duration(milliseconds) {
  if (milliseconds === null || milliseconds === undefined) return UNKNOWN;
  const seconds = Math.max(0, Math.floor(milliseconds / 1000));
  const [minutes, hours, days] = [60, 3_600, 86_400].map((unit) => Math.floor(seconds / unit));
  if (days) return `${days}d ${hours % 24}h`;
  if (hours) return `${hours}h ${minutes % 60}m`;
  return minutes ? `${minutes}m ${seconds % 60}s` : `${seconds}s`;
}

export function shortCommit(commit) {
  return commit.slice(0, COMMIT_DIGITS);
}

/** A local time with its zone, as commands print and accept it: "2027-01-03 02:14:07 +11:00". */
export function timeText(milliseconds, { isExact = false } = {}) {
  const offset = -new Date(milliseconds).getTimezoneOffset();
  const local = new Date(milliseconds + offset * 60_000);
  if (Number.isNaN(local.getTime())) return UNKNOWN;
  const [day, clock] = local.toISOString().split(isExact ? /[TZ]/ : /[T.]/);
  const hours = String(Math.floor(Math.abs(offset) / 60)).padStart(2, "0");
  const minutes = String(Math.abs(offset) % 60).padStart(2, "0");
  return `${day} ${clock} ${offset < 0 ? "-" : "+"}${hours}:${minutes}`;
}

/** A <time> with the text of `timeText`. */
export function time(milliseconds, options = {}) {
  const then = new Date(milliseconds);
  if (Number.isNaN(then.getTime())) return element("span", {}, UNKNOWN); // an agent may report any number
  return element("time", { datetime: then.toISOString() }, timeText(milliseconds, options));
}

/** The sentence with which a node that has no majority begins, as in `swoosh events`. */
export function noMajorityText(node, sinceMs) {
  return `${node} has had no contact with a majority since ${timeText(sinceMs)}.`;
}

/** The <time> of a step, from microseconds. It is rounded up, so that the state at that time includes the step. */
export function stepTime(microseconds) {
  return time(Math.ceil(microseconds / 1000), { isExact: true });
}

const TICKING = {
  ago: (passed) => (passed < 60_000 ? "just now" : `${duration(passed).split(" ")[0]} ago`),
  elapsed: duration,
};

/** A <time> such as "5m ago", which keeps itself up to date. */
export function ago(milliseconds) {
  return ticking("ago", milliseconds);
}

/** A <time> such as "3m 20s" since a start, which keeps itself up to date. */
export function elapsed(milliseconds) {
  return ticking("elapsed", milliseconds);
}

function ticking(kind, milliseconds) {
  const then = new Date(milliseconds);
  if (Number.isNaN(then.getTime())) return element("span", {}, UNKNOWN);
  const attributes = { datetime: then.toISOString(), title: timeText(milliseconds), "data-ticks": kind };
  return element("time", attributes, TICKING[kind](Date.now() - milliseconds));
}

setInterval(() => {
  if (document.hidden) return;
  for (const shown of document.querySelectorAll("time[data-ticks]")) {
    render(shown, TICKING[shown.dataset.ticks](Date.now() - Date.parse(shown.dateTime)));
  }
}, 1000);

/** A reason for people: hashes and other long numbers are cut to the digits that one compares. */
export function brief(reason) {
  return reason.replaceAll(/(?:sha256-)?\b([0-9a-f]{8})[0-9a-f]{8,}\b/g, "$1…");
}

/** The name of a phase as words: PLAN_ROLES is "plan roles". */
export function words(phase) {
  return phase.toLowerCase().replaceAll("_", " ");
}

/** A sentence of the server, in which what stands between backticks is a <code>. */
export function withCode(sentence) {
  return sentence.split(/`([^`]+)`/).map((part, number) => (number % 2 ? element("code", {}, part) : part));
}
