// The slider that shows a project as it was after any of its steps.

import { Failed } from "./api.js";
import { element, find, render, say } from "./dom.js";
import { stepTime } from "./format.js";
import { nameOf } from "./names.js";
import { local, REPLAY_PATIENCE_MS, read } from "./node.js";
import { goTo, historyHref, projectHref } from "./routes.js";
import { readSteps } from "./step-search.js";
import { button } from "./ui.js";

const BEFORE = 7; // steps that are listed besides the chosen one
const AFTER = 56; // later steps in one read. A node shows the end of a log entry, and steps may share one.
const REST_MS = 250; // each key press moves the slider, but only the step at which it rests is computed

let oldest = 1;
let newest = 0;
let reading = null; // cancels the requests for the chosen step. It is null while the present is shown.
let inView = "the present"; // null while nothing is
let isMoving = false;
let resting;

export function isPast() {
  return reading !== null;
}

/** Lets the slider reach from the oldest step that the project keeps to its newest. */
export function reachTo(first, seq) {
  [oldest, newest] = [first, seq];
  const slider = find("#past input");
  slider.min = first;
  slider.max = seq;
  find("#past").hidden = seq <= first && !isPast();
  if (!isPast()) moveTo(seq);
}

function moveTo(seq) {
  if (!isMoving) find("#past input").value = seq;
}

export function returnToNow() {
  reading?.abort();
  reading = null;
  inView = "the present";
  find("#statechart").toggleAttribute("data-past", false);
  moveTo(newest);
  find("#past > button").hidden = true;
  say("#past output", "Now");
}

/** Ends all that the slider has begun, because its view goes. */
export function leavePast() {
  clearTimeout(resting);
  isMoving = false;
  returnToNow();
}

/** The project after the log entry of a step: its state, and the steps up to then. */
async function stateAfter(project, seq, signal) {
  const source = { project, signal };
  const records = await readSteps(source, Math.max(oldest, seq - BEFORE), seq + AFTER);
  const index = records.find((record) => record.seq === seq)?.index;
  if (!index) throw new Failed(0, { error: "this node does not have it yet" });
  for (let more = records; more.at(-1)?.index === index && records.at(-1).seq < newest; records.push(...more))
    more = await readSteps(source, records.at(-1).seq + 1, records.at(-1).seq + AFTER);
  const state = await read("state", { project, at: index, ...local() }, { signal, patience: REPLAY_PATIENCE_MS });
  return { state, steps: records.filter((record) => record.index <= index) };
}

/** Calls `show` with the state after a step, and the steps up to it. The last picture stays until then. */
export async function lookBack(project, step, show) {
  reading?.abort();
  reading = new AbortController();
  const { signal } = reading;
  const seq = Number(step);
  find("#past").hidden = false;
  find("#past > button").hidden = false;
  if (!Number.isInteger(seq) || seq < oldest || seq > newest)
    return refuse(step, `the project has the steps ${oldest} to ${newest}.`);
  moveTo(seq);
  say("#past output", `Computing step ${seq} of ${newest}…${inView ? ` You still see ${inView}.` : ""}`);
  try {
    const { state, steps } = await stateAfter(project, seq, signal);
    if (signal.aborted) return;
    render(find("#past output"), describe(project, seq, steps.at(-1)));
    inView = `step ${steps.at(-1).seq}`;
    find("#statechart").dataset.past = "shown";
    show({ state, steps: steps.slice(-BEFORE - 1) });
  } catch (error) {
    if (signal.aborted) return;
    if (!(error instanceof Failed)) throw error;
    const again = error.isOutage && button("Try again", { kind: "small", onclick: () => goTo(location.hash) });
    refuse(seq, [error.message, " ", again]);
  }
}

function refuse(step, why) {
  inView = null;
  find("#statechart").dataset.past = "unknown";
  render(find("#past output"), `Step ${step} cannot be shown: `, why);
}

function describe(project, seq, last) {
  const shared = `Step ${seq} shares a log entry with step ${last.seq}, and a node has no state within an entry. `;
  return [
    last.seq !== seq && shared,
    `After step ${last.seq} of ${newest}: ${last.transition_name}, by ${nameOf(last.on_behalf_of || last.signer)}, `,
    stepTime(last.timestamp),
    ". ",
    element("a", { href: historyHref(project, { step: seq }) }, `What step ${seq} has changed, and why`),
  ];
}

/** Lets the slider change the page's address, which says what is shown, and can be shared. */
export function listenToSlider(projectShown) {
  const slider = find("#past input");
  const choose = (step) => {
    clearTimeout(resting);
    isMoving = false;
    goTo(projectHref(projectShown(), "statechart", { step }));
  };
  const move = () => {
    clearTimeout(resting);
    isMoving = true;
  };
  slider.addEventListener("input", () => {
    move();
    say("#past output", `Step ${slider.value} of ${newest}`);
  });
  const rest = () => {
    move();
    resting = setTimeout(choose, REST_MS, Number(slider.value) === newest ? null : slider.value);
  };
  slider.addEventListener("change", rest);
  slider.addEventListener("pointerup", () => isMoving && rest()); // a drag that ends where it began is no change
  find("#past > button").addEventListener("click", () => choose(null));
}
