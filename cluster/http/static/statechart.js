// The statechart view of a project: where it stands, what may happen next and what is missing, council, tasks and windows.
// Its elements are in index.html.

import { live } from "./api.js";
import { draw, skippedPhases } from "./chart.js";
import { showCouncilTasks } from "./council-tasks.js";
import { breakable, element, find, render, say } from "./dom.js";
import { brief, stepTime, words } from "./format.js";
import { acceptedItem, fill, refusedItem, row } from "./lists.js";
import { forgetNames, learnNames, nameOf } from "./names.js";
import { local, read } from "./node.js";
import { isPast, leavePast, listenToSlider, lookBack, reachTo, returnToNow } from "./past.js";
import { awaitedItem, isAgentsPause, isImpaired, standing } from "./project-status.js";
import { historyHref } from "./routes.js";

const GAP_MS = 5_000; // a busy node shall not notice its readers
const POLL_MS = 5_000; // guards also depend on time and on facts, which are no events
const HISTORY = 8;
const TASKS_SHOWN = 280;
const EACH_SHOWN = 40; // of one state
const STATES = ["STUCK", "CLAIMED", "DONE", "ACCEPTED", "OPEN", "MERGED", "DROPPED"];
const REFUSED_READ = 50;
const REFUSED_SHOWN = 5;
const LOST_RACE = "task_ready"; // another agent was faster: nothing is wrong
const WIDE = 500; // pixels
const UNKNOWN = [400, 404];

let shownProject = null;
let present = null; // the newest answer of `readProject`

export function mount(_, { project, query }) {
  shownProject = project;
  showNothing("");
  say("#project-name", project);
  find("#statechart").hidden = false;
  const fail = (error) =>
    error.isOutage || showNothing(UNKNOWN.includes(error.status) ? "There is no such project." : error.message);
  let { step } = query;
  let isLoaded = false;
  const showStep = () => {
    if (step) return lookBack(project, step, showPast);
    returnToNow();
    showPresent(present);
  };
  const show = (answer) => {
    showPresent(answer);
    if (!isLoaded && step) showStep();
    isLoaded = true;
  };
  const update = (route) => {
    step = route.query.step;
    if (isLoaded) showStep();
  };
  const reading = live(() => readProject(project), show, { fail, gapMs: GAP_MS, pollMs: POLL_MS });
  const unmount = () => {
    reading.stop();
    leavePast();
    find("#statechart").hidden = true;
  };
  return { unmount, update };
}

async function readProject(project) {
  const here = { project, ...local() };
  const next = await read("next-steps", here);
  if (next.seq !== present?.next.seq) forgetNames(); // a new key may have signed
  const [state, councilTasks, tasks, windows, history, refusals] = await Promise.all([
    read("state", { ...here, projection: "Meta,Lifecycle,Boot,Council,Environment,Pause,Recovery,Policy" }),
    read("council/tasks", { ...here, limit: TASKS_SHOWN }),
    read("tasks", { ...here, limit: TASKS_SHOWN, each: EACH_SHOWN }),
    read("windows", here),
    read("wal", { ...here, from: Math.max(next.first_seq, next.seq - HISTORY + 1) }),
    read("rejections", { project, limit: REFUSED_READ, everywhere: true }),
    learnNames(),
  ]);
  const { projection } = state;
  const execution = next.boxes.flatMap((box) => box.regions).find((region) => region.name === "execution");
  projection.Execution = { Phase: execution?.phase ?? "IDLE" }; // the whole region may have thousands of tasks
  return { next, projection, hashes: hashesOf(state), councilTasks, tasks, windows, history, refusals };
}

function hashesOf(state) {
  return { "Whole project": state.state_hash, ...state.region_hashes };
}

function showHashes(hashes) {
  const pair = ([name, hash]) => [element("dt", {}, name), element("dd", {}, element("code", {}, hash))];
  render(find("#hashes dl"), Object.entries(hashes).map(pair));
}

/** Links from what a project is to the steps that have made it so. */
function showCauses({ Policy, Pause, Council }, waits = []) {
  const link = (text, transition) => element("a", { href: historyHref(shownProject, { transition }) }, text);
  render(
    find("#causes"),
    Policy.Phase === "QUARANTINED" && link("Who quarantined it, and why", "POLICY_*"),
    (Pause.Phase === "PAUSED" || waits.some(isAgentsPause)) && link("Who paused it", "*_PAUSED"),
    Council.Members.length > 0 && link("Why its council was accepted", "COUNCIL_QUORUM_CERT"),
  );
}

function showPresent(answer) {
  const { next, projection, hashes, councilTasks, tasks, windows, history, refusals } = (present = answer);
  find("#statechart").classList.remove("missing");
  reachTo(next.first_seq, next.seq);
  say("#removed-steps", next.first_seq > 1 ? `Steps before number ${next.first_seq} were removed.` : "");
  if (isPast()) return;
  showHead(next, projection);
  showChart(next, projection);
  showHashes(hashes);
  showCauses(projection, next.waiting_for);
  fill("#waits", (next.waiting_for ?? []).map(awaitedItem));
  showSteps(next);
  showCouncilTasks(shownProject, councilTasks);
  showTasks(tasks);
  find("#tasks").hidden = !tasks.board && councilTasks.total > 0;
  showCouncil(projection.Council);
  showWindows(windows);
  fill("#history", history.records.toReversed().map(acceptedItem));
  const refused = refusals.rejections.filter((refusal) => refusal.failing_guard !== LOST_RACE);
  fill("#refusals", refused.slice(0, REFUSED_SHOWN).map(refusedItem));
}

/** Hides what is known of another project, until this one has answered. */
function showNothing(why) {
  say("#standing", why);
  find("#standing").className = "";
  say("#brief", "");
  find("#statechart").classList.add("missing");
}

// --- looking back -----------------------------------------------------------------------------------------------------

/** Shows the project as it was after a step. What would have been possible then is not known. */
function showPast({ state, steps }) {
  const { projection } = state;
  const phaseOf = (region) => projection[region.title]?.Phase; // a region that was never used is missing
  const regions = (box) =>
    box.regions.map((region) => ({
      ...region,
      phase: region.phases.includes(phaseOf(region)) ? phaseOf(region) : null,
    }));
  const boxes = present.next.boxes.map((box) => ({
    ...box,
    is_active: box.name === projection.Lifecycle.Phase,
    regions: regions(box),
  }));
  const last = steps.at(-1);
  const step = { transition: last.transition_name, region: last.region, signer: last.on_behalf_of || last.signer };
  const then = { boxes, last: { ...step, timestamp: last.timestamp }, steps: [] };
  showHead(then, projection);
  showChart(then, projection);
  showHashes(hashesOf(state));
  find("#tasks").hidden = false;
  fill("#history", steps.reverse().map(acceptedItem));
  showTasks(tasksIn(projection));
  showCouncil(projection.Council);
}

/** The tasks of an earlier state, as many as `GET /tasks` would have given: the oldest, and of finished ones the newest. */
export function tasksIn({ Tasks, Execution }) {
  const all = Object.entries(Tasks?.Entries ?? Execution.Tasks).map(([id, task]) => ({ id, ...task }));
  const groups = STATES.map((state) => [state, all.filter((task) => task.State === state && !task.Removed)]);
  const age = (task) => (["MERGED", "DROPPED"].includes(task.State) ? -task.SinceMs : task.Number);
  const first = (group) => group.sort((one, other) => age(one) - age(other)).slice(0, EACH_SHOWN);
  const counts = Object.fromEntries(groups.map(([state, group]) => [state, group.length]));
  return { counts, tasks: groups.flatMap(([, group]) => first(group)) };
}

function showHead({ boxes, last, condition, waiting_for: waits }, { Meta, Lifecycle, Pause, Policy, Recovery }) {
  const phases = { Lifecycle: Lifecycle.Phase };
  for (const region of boxes.flatMap((box) => box.regions)) phases[region.title] = region.phase;
  const { text, isHeld, regions } = standing(phases);
  const all = { Policy: Policy.Rationale, Pause: Pause.Reason, Recovery: Recovery.Reason, Lifecycle: Lifecycle.Reason };
  const reasons = regions.map((region) => all[region]).filter(Boolean);
  const degraded = condition === "degraded" ? "Degraded. " : "";
  const paused = waits?.some(isAgentsPause) ? "Its agents are paused. " : "";
  say("#standing", degraded + paused + [text, reasons.join("; ")].filter(Boolean).join(": "));
  find("#standing").className = isHeld || paused || isImpaired({ condition }) ? "bad" : "";
  say("#brief", Meta.Brief);
  const told = last ? [`Last step: ${last.transition}, by ${nameOf(last.signer)}, `, stepTime(last.timestamp)] : [];
  find("#last-step").replaceChildren(...told);
}

// --- statechart ------------------------------------------------------------------------------------------------------

let drawn = null;

function showChart(next, projection) {
  drawn = { next, projection };
  const lifecycle = next.boxes.filter((box) => !box.is_hold);
  const top = {
    name: "lifecycle",
    title: "Lifecycle",
    phases: lifecycle.map((box) => box.name),
    phase: lifecycle.find((box) => box.is_active)?.name,
    holds: [],
  };
  const place = find("#regions");
  const drawRow = (region, isHold) =>
    regionRow({ ...region, skipped: skippedPhases(region.name, projection) }, isHold, next, place.clientWidth);
  const moving = (box) => box.regions.filter((region) => region.phases.length > 1);
  const rows = next.boxes.flatMap((box) => moving(box).map((region) => drawRow(region, box.is_hold)));
  render(place, drawRow(top, false), rows);
}

function regionRow(region, isHold, { boxes, last, steps }, width) {
  const isHalf = isHold && (width > WIDE || region.phases.length === 2);
  const next = steps.filter((step) => step.is_open && leadsOn(step, boxes));
  return element(
    "figure",
    { class: isHalf ? "half" : null },
    element("figcaption", {}, region.title),
    draw(region, last, next, isHalf ? width / 2 : width),
  );
}

function redraw() {
  if (drawn && find("#regions").clientWidth) showChart(drawn.next, drawn.projection);
}

// --- next steps ------------------------------------------------------------------------------------------------------

function showSteps({ boxes, steps, waiting_for: waits = [] }) {
  const isAwaited = (step) => waits.some((each) => each.step === step.transition);
  const rank = (step) => (isAwaited(step) ? 0 : step.is_open ? 1 : 2);
  const sorted = steps.toSorted((one, other) => rank(one) - rank(other));
  const isNext = (step) => isAwaited(step) || leadsOn(step, boxes);
  render(find("#steps > div"), sorted.filter(isNext).map(stepDetails));
  render(find("#other-steps > div"), sorted.filter((step) => !isNext(step)).map(stepDetails));
}

/** Whether a step belongs to the way through the lifecycle. The others hold a project up, lead back, or end it. */
function leadsOn(step, boxes) {
  const active = boxes.find((box) => box.is_active);
  if (step.region === "lifecycle") return !step.targets.includes(boxes.at(-1).name);
  const region = active?.regions.find(({ name }) => name === step.region);
  if (!region) return false;
  return step.targets.some((target) => region.phases.indexOf(target) >= region.phases.indexOf(region.phase));
}

function stepDetails(step) {
  const lacking = [
    ...step.held,
    ...step.guards.filter((guard) => guard.ok === false).flatMap((guard) => guard.shown_reasons),
  ];
  const possible = step.guards.some((guard) => guard.ok === null) ? "depends on the proposal" : "possible now";
  const inputs = step.inputs.length ? `, with ${step.inputs.join(", ")}` : "";
  return element(
    "details",
    { key: step.transition, class: step.is_open ? "open" : "closed" },
    element(
      "summary",
      {},
      element("strong", {}, ...breakable(step.transition)),
      element("span", {}, brief(lacking[0] ?? possible)),
    ),
    element("p", {}, step.why),
    element("p", {}, `Signed by ${step.by.join(" or ")}${inputs}. Leads to ${step.targets.map(words).join(" or ")}.`),
    element("ul", {}, ...step.held.map((reason) => verdict(false, "hold", [reason])), ...step.guards.map(guardItem)),
  );
}

function guardItem(guard) {
  return verdict(guard.ok, guard.name, guard.shown_reasons);
}

function verdict(ok, name, reasons) {
  const word = ok === null ? "open" : ok ? "holds" : "refuses";
  return element("li", { class: word }, element("strong", {}, `${name} ${word}`), ` ${brief(reasons.join("; "))}`);
}

// --- council, tasks, windows -----------------------------------------------------------------------------------------

function showTasks({ counts, tasks }) {
  const totals = STATES.filter((state) => counts[state]).map((state) => `${counts[state]} ${words(state)}`);
  say("#tasks p", totals.join(", ") || "There is no task yet.");
  const owner = (task) => task.Agent || (task.Owner ? nameOf(task.Owner) : "");
  fill(
    "#tasks",
    tasks.map((task) => row(task.Title || task.id, owner(task), aside(words(task.State)))),
  );
}

function showCouncil(council) {
  const seats = new Map(council.Members.map((member) => [member.Role, [member.Agent, "seated"]]));
  for (const [role, claim] of Object.entries(council.Claims)) {
    if (!seats.has(role)) seats.set(role, [claim.Agent, "claimed"]);
  }
  const seat = (role) => seats.get(role) ?? ["", "open"];
  const roles = [...new Set([...council.PlannedRoles, ...seats.keys()])];
  const votes = `${council.Threshold} of ${council.Electorate.length} votes elect it`;
  say("#council p", council.Electorate.length ? votes : "No election has begun.");
  fill(
    "#council",
    roles.map((role) => row(role, seat(role)[0], aside(seat(role)[1]))),
  );
}

function showWindows({ classes }) {
  const item = ([name, { open, reason }]) => row(words(name), brief(reason), aside(open ? "open" : "closed"));
  fill("#windows", Object.entries(classes).map(item));
}

function aside(text) {
  return element("em", {}, text);
}

listenToSlider(() => shownProject);
addEventListener("resize", redraw);
