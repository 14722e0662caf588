// The board of a project: its tasks by state, with who has them and what they wait for.

import { brief, element, find, time } from "./dom.js";
import { nameOf } from "./names.js";
import { isPast } from "./past.js";

export const EACH_SHOWN = 40; // of one state

const COLUMNS = [
  { title: "Needs you", states: ["STUCK"] },
  { title: "To do", states: ["OPEN"] },
  { title: "At work", states: ["CLAIMED"] },
  { title: "To review", states: ["DONE"] },
  { title: "To merge", states: ["ACCEPTED"] },
  { title: "Finished", states: ["MERGED", "DROPPED"] },
];
const COMMIT_DIGITS = 10;
const CHECKS = { checked: "Checked", flaky: "Flaky: the check failed, and then passed", unchecked: "Unchecked" };
// The commands word the same causes in cluster/agents/policy/status.py.
const CAUSES = {
  login: "not logged in",
  limit: "rate or usage limit",
  outage: "service outage",
  machine: "no workspace",
  unknown: "command failed at once",
  stopped: "stopped",
  sleep: "machine slept",
  lease: "no heartbeat",
};

/** Shows the board, if the project has one. If it has no council either, the board is all there is to see. */
export function showBoard({ board, counts, tasks }, hasCouncil) {
  document.body.toggleAttribute("data-board", board && !hasCouncil);
  const place = find("#board");
  if (!board) return place.replaceChildren();
  const made = COLUMNS.map((column) => columnOf(column, counts, tasks));
  if (!place.children.length) return place.replaceChildren(...made);
  made.forEach((column, number) => renew(place.children[number], column));
}

/** Puts only what is new into a column: its list may be scrolled, and a command in it selected. */
function renew(shown, made) {
  shown.hidden = made.hidden;
  [...made.children].forEach((part, number) => {
    const old = shown.children[number];
    if (!old.isEqualNode(part)) old.replaceChildren(...part.childNodes);
  });
}

function columnOf({ title, states }, counts, tasks) {
  const held = tasks.filter((task) => states.includes(task.State));
  const total = sum(counts, states);
  const more = total - held.length;
  return element(
    "section",
    { class: states[0].toLowerCase(), hidden: !total && title === "Needs you" ? "" : null },
    element("h2", {}, `${title} `, element("span", {}, String(total))),
    element("ol", {}, ...held.map(card)),
    element("p", {}, more > 0 ? `and ${more} more: swoosh tasks --all` : ""),
  );
}

function sum(counts, states) {
  return states.reduce((total, state) => total + counts[state], 0);
}

/** How many tasks stand where. */
export function summary({ counts }) {
  const parts = COLUMNS.filter(({ states }) => sum(counts, states));
  const told = parts.map(({ title, states }) => `${title}: ${sum(counts, states)}`).join(", ");
  return told || 'No task yet: swoosh task add "Say what should be done"';
}

/** The board in an earlier state of the project, as `GET /tasks` would have given it. */
export function boardOf(region) {
  const all = Object.entries(region?.Entries ?? {}).map(([id, task]) => ({ id, WaitsFor: [], ...task }));
  const groups = COLUMNS.flatMap(({ states }) => states).map((state) => [state, all.filter((task) => task.State === state)]);
  const age = (task) => (["MERGED", "DROPPED"].includes(task.State) ? -task.SinceMs : task.Number);
  const first = (group) => group.sort((one, other) => age(one) - age(other)).slice(0, EACH_SHOWN);
  const counts = Object.fromEntries(groups.map(([state, group]) => [state, group.length]));
  return { board: region !== undefined, counts, tasks: groups.flatMap(([, group]) => first(group)) };
}

function card(task) {
  const who = [task.Agent, time(task.SinceMs)].filter(Boolean);
  const command = isPast() ? "" : nextStep(task);
  return element(
    "li",
    {},
    element("strong", {}, task.Title),
    element("code", {}, task.id),
    element("p", { class: "who" }, ...who.flatMap((part, place) => (place ? [", ", part] : [part]))),
    ...told(task).map((text) => element("p", {}, text)),
    ...(command ? [element("code", {}, command)] : []),
  );
}

/** What a person types to move a task on, if there is anything for them to do. */
function nextStep({ id, State, Commit, Wait }) {
  if (State === "DONE") return `swoosh task approve ${id}${Commit && ` --commit ${Commit.slice(0, COMMIT_DIGITS)}`}`;
  if (State !== "STUCK") return "";
  return Wait?.Outcome === "question" ? `swoosh task answer ${id} 'your answer'` : `swoosh task retry ${id}`;
}

/** What one should know about a task in its state. */
function told(task) {
  const isMerged = task.State === "MERGED";
  const commit = (isMerged ? task.Merged : task.Commit).slice(0, COMMIT_DIGITS);
  const verdicts = Object.entries(task.Verdicts).map(([who, { Verdict, Reason }]) => {
    return `${nameOf(who)}: ${Verdict}${Reason && `, ${brief(Reason)}`}`;
  });
  const lines = [];
  if (task.Outside) lines.push("Written by somebody outside");
  if (task.WaitsFor.length && task.State === "OPEN") lines.push(`Waits for ${task.WaitsFor.join(", ")}`);
  if (["OPEN", "STUCK"].includes(task.State)) lines.push(brief(whyReturned(task)));
  if (task.State === "CLAIMED") lines.push(brief(task.Reasons.at(-1) ?? ""));
  if (task.State === "DONE") lines.push(...whyUnapproved(task).map(brief));
  if (task.Delay) lines.push(brief(task.Delay));
  if (task.Note) lines.push(brief(task.Note));
  if (commit && task.State !== "OPEN") lines.push(`${isMerged ? "Merged as" : "Commit"} ${commit}`);
  if (task.CheckStatus) lines.push(CHECKS[task.CheckStatus]);
  return (task.State === "OPEN" ? lines : [...lines, ...verdicts]).filter(Boolean);
}

/** What last happened to an open or stuck task; empty if it is new. */
function whyReturned({ Attempts = [], Answers = [], Reasons, SinceMs, Wait }) {
  const last = Attempts.findLast(({ Role }) => Role === "work");
  if (Wait?.Outcome === "question") return `The agent asks: ${Wait.Reason}`;
  if (Wait?.Outcome === "blocked" && Wait.UntilMerges) {
    return `Blocked until ${Wait.UntilMerges} of the tasks ${Wait.UntilMerges > 1 ? "are" : "is"} finished: ${Wait.Reason}`;
  }
  if (Wait) return `${capital(outcome(Wait.Outcome, last?.Cause, Wait.UntilMs))}: ${Wait.Reason}`;
  if (last?.Outcome === "question" && Answers.at(-1)?.Question.startsWith(last.Reason)) {
    return `Answered: ${Answers.at(-1).Answer}`;
  }
  const isInterrupted = last?.Outcome === "interrupted" && last.EndedMs === SinceMs;
  return isInterrupted ? `${capital(outcome(last.Outcome, last.Cause))}: ${Reasons.at(-1)}` : (Reasons.at(-1) ?? "");
}

/** What holds a submission, the reviews of it that came to no verdict, and what a reviewer should look at. */
function whyUnapproved({ Attempts = [], Holds = [], Remarks = [], Claims, Verdicts }) {
  const reviews = Attempts.filter((each) => each.Role === "review" && each.Number === Claims && !(each.Owner in Verdicts));
  const latest = [...new Map(reviews.map((review) => [review.Owner, review])).values()];
  return [
    ...Holds.map((hold) => `Only a person can approve it: ${hold}`),
    ...latest.filter(({ Outcome }) => Outcome !== "submitted").map(reviewTrouble),
    ...Remarks.map((remark) => `For the reviewer: ${remark}`),
  ];
}

function reviewTrouble({ Agent, Outcome, Cause, Reason }) {
  let what = Outcome === "question" ? "asks" : "came to no verdict";
  if (["unavailable", "interrupted"].includes(Outcome)) what = `was ${outcome(Outcome, Cause)}`;
  return `The reviewer ${Agent} ${what}${Reason && `: ${Reason}`}`;
}

/** An outcome with its cause, such as "unavailable (rate or usage limit, until 17:00:00)". */
function outcome(name, cause, untilMs) {
  const isTime = untilMs && !Number.isNaN(new Date(untilMs).getTime()); // an agent may report any number
  const notes = [CAUSES[cause] ?? cause, isTime && `until ${time(untilMs).textContent}`].filter(Boolean);
  return notes.length ? `${name} (${notes.join(", ")})` : name;
}

function capital(text) {
  return text[0].toUpperCase() + text.slice(1);
}
