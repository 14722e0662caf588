// The life of a project whose council works on the board: its stage, window and members, what it waits for, and what its
// earlier cycles have delivered.

import { get } from "./api.js";
import { element } from "./dom.js";
import { ago, duration, plural, shortCommit, time, withCode } from "./format.js";
import { local } from "./node.js";
import { awaitedText } from "./project-status.js";
import { taskHref } from "./routes.js";
import { badge, command, foldButton, icon, statusBadge } from "./ui.js";

const CYCLES_SHOWN = 3; // until the list is unfolded
const TASKS_SHOWN = 8; // of each cycle, until the list is unfolded
const OUTCOMES = { interrupted: "Ended by a new member", dropped: "Plan dropped" };

/** Reads the cycles that have ended, newest first. They change only when the number of the cycle does. */
export async function readCycles(project) {
  const { projection } = await get("state", { project, projection: "Results", ...local() });
  return (projection.Results?.Ended ?? []).toReversed();
}

export function lifeSection({ project, council }, cycles, folding) {
  const { headline, preparation, phases, window, planned, deadline_ms: deadline, seats, waiting_for: waits } = council;
  const head = element(
    "div",
    { class: "card-head" },
    element("h2", { id: "life-title" }, headline),
    planned !== null &&
      element("span", { class: "muted small" }, `${plural(planned, "task")} planned, deadline `, time(deadline)),
    element("span", { class: "push row muted small life-window" }, icon("clock"), window),
  );
  return element(
    "section",
    { key: "life", id: "life", class: "card", "aria-labelledby": "life-title" },
    head,
    element(
      "div",
      { class: "life-part life-stages" },
      element("ol", { class: "plain", "aria-label": "Preparation" }, preparation.map(stageItem)),
      element("ol", { class: "plain", "aria-label": "Phases of the cycle" }, phases.map(stageItem)),
    ),
    seats.length > 0 && part("Council", element("ul", { class: "plain life-seats" }, seats.map(seatItem))),
    waits.length > 0 && part("Waits for", element("ul", { class: "plain life-waits" }, waits.map(waitItem))),
    cycles.length > 0 && cyclesPart(cycles, project, folding),
  );
}

function part(title, ...body) {
  return element("div", { key: title, class: "life-part" }, element("h3", {}, title), element("div", {}, body));
}

function stageItem({ name, is_done: isDone, is_current: isCurrent }) {
  const tone = isCurrent ? "accent" : isDone ? "good" : "neutral";
  return element(
    "li",
    { key: name, class: `life-stage tone-${tone}`, "aria-current": isCurrent ? "step" : null },
    icon(isCurrent ? "half-circle" : isDone ? "check-circle" : "circle"),
    name,
    isDone && element("span", { class: "visually-hidden" }, " (done)"),
  );
}

function seatItem({ role, agent, status, owns_brief: ownsBrief }) {
  return element(
    "li",
    { key: role },
    element("strong", {}, role),
    ownsBrief && element("span", { class: "muted" }, "owns the brief"),
    agent && element("span", { class: "muted truncate" }, icon("agent"), " ", agent),
    statusBadge(status),
  );
}

/** The helper's steps take a moment, so their command would only flicker. */
function waitItem(awaited) {
  const remedy = (each) => element("p", { class: "muted" }, withCode(each.purpose), ": ", command(each.command));
  const remedies = awaited.who === "helper" ? [] : awaited.remedies;
  return element("li", { key: awaited.step ?? awaited.what }, withCode(awaitedText(awaited)), remedies.map(remedy));
}

function cyclesPart(cycles, project, folding) {
  const shown = folding.isUnfolded ? cycles : cycles.slice(0, CYCLES_SHOWN);
  const most = folding.isUnfolded ? Infinity : TASKS_SHOWN;
  const hiddenTasks = shown.reduce((sum, each) => sum + Math.max(0, each.Delivered.length - TASKS_SHOWN), 0);
  const rest = Math.max(0, cycles.length - CYCLES_SHOWN) || hiddenTasks;
  return part(
    "Delivered",
    element(
      "ol",
      { class: "plain life-cycles" },
      shown.map((cycle) => cycleItem(cycle, project, most)),
    ),
    rest > 0 && foldButton(folding, rest),
  );
}

function cycleItem(cycle, project, most) {
  const { Delivered: delivered, Pending: pending } = cycle;
  const figures = `${delivered.length} of ${plural(Math.max(cycle.Planned, delivered.length), "task")}`;
  return element(
    "li",
    { key: cycle.Cycle },
    element("strong", {}, `Cycle ${cycle.Cycle}`),
    element("span", { class: "muted" }, `${figures} in ${duration(cycle.EndedMs - cycle.BeganMs)}, `, ago(cycle.EndedMs)),
    cycle.Outcome in OUTCOMES && badge(OUTCOMES[cycle.Outcome], "warn"),
    pending.length > 0 && badge(`${plural(pending.length, "merge")} left to a later cycle`),
    delivered.slice(0, most).map((work) => workItem(work, project)),
    delivered.length > most && element("span", { class: "muted" }, "…"),
  );
}

function workItem({ Task: task, Merged: merged, PullRequest: url }, project) {
  const isLink = /^https?:\/\//.test(url);
  return element(
    "span",
    { key: task, class: "life-work" },
    element("a", { href: taskHref(project, task) }, task),
    isLink && element("a", { href: url, target: "_blank", rel: "noreferrer" }, "pull request"),
    merged && element("code", {}, shortCommit(merged)),
  );
}
