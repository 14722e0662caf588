// The slider that shows a project as it was after any of its steps.

import { Failed } from "./api.js";
import { find, say } from "./dom.js";
import { time } from "./format.js";
import { nameOf } from "./names.js";
import { local, read } from "./node.js";

const STEPS_READ = 64; // also later ones, because a node shows the end of a log entry, and steps may share one
const BEFORE = 7; // steps that are listed besides the chosen one
const PATIENCE_MS = 30_000; // the node computes an earlier state anew

let oldest = 1;
let newest = 0;
let chosen = null; // the number of a step; null shows the present

export function isPast() {
  return chosen !== null;
}

/** Lets the slider reach from the oldest step that the project keeps to its newest. */
export function reachTo(first, seq) {
  [oldest, newest] = [first, seq];
  const slider = find("#past input");
  slider.min = first;
  slider.max = seq;
  find("#past").hidden = seq <= first;
  if (!isPast()) slider.value = seq;
}

export function returnToNow() {
  chosen = null;
  find("#statechart").toggleAttribute("data-past", false);
  find("#past input").value = newest;
  find("#past button").hidden = true;
  say("#past output", "Now");
}

/** The project after the chosen step: its state and the steps up to then. Null if another one was chosen since. */
async function stateAfter(project, seq) {
  const from = Math.max(oldest, seq - BEFORE);
  const { records } = await read("wal", { project, from, limit: STEPS_READ, ...local() });
  const { index } = records.find((record) => record.seq === seq);
  const state = await read("state", { project, at: index, ...local() }, PATIENCE_MS);
  return seq === chosen ? { state, steps: records.filter((record) => record.index <= index) } : null;
}

/** Calls `show` with the state and the steps when somebody looks back, and `resume` when they return to the present. */
export function listenToSlider(projectShown, show, resume) {
  const slider = find("#past input");
  const leave = () => {
    returnToNow();
    resume();
  };
  slider.addEventListener("input", () => say("#past output", `Step ${slider.value} of ${newest}`));
  slider.addEventListener("change", async () => {
    if (Number(slider.value) === newest) return leave();
    const seq = Number(slider.value);
    chosen = seq;
    find("#statechart").toggleAttribute("data-past", true);
    find("#past button").hidden = false;
    say("#past output", `Step ${seq} of ${newest} …`);
    try {
      const found = await stateAfter(projectShown(), seq);
      if (!found) return;
      const last = found.steps.at(-1);
      const told = [`After step ${last.seq} of ${newest}: ${last.transition_name}, by `];
      told.push(`${nameOf(last.on_behalf_of || last.signer)}, `, time(last.timestamp / 1000));
      find("#past output").replaceChildren(...told);
      show(found);
    } catch (error) {
      if (seq !== chosen) return;
      if (!(error instanceof Failed)) throw error;
      say("#past output", `Step ${seq} cannot be shown: ${error.message}`);
    }
  });
  find("#past button").addEventListener("click", leave);
}
