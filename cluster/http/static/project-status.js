// Shows a project's condition and what it waits for, as the node has worked them out.

import { element } from "./dom.js";
import { duration, words } from "./format.js";
import { command } from "./ui.js";

const PEOPLE = ["operator", "admin", "policy signer"];

/** Whether a project is held or degraded. */
export function isImpaired({ condition }) {
  return condition === "held" || condition === "degraded";
}

/** Where a project stands, in a few words: what holds it up, else the phases that matter now. `regions` have the reasons. */
export function standing(phases) {
  if (phases.Retention === "ERASED") return { text: words(phases.Retention), isHeld: false, regions: [] };
  const holds = { Policy: ["QUARANTINED"], Pause: ["PAUSED"], License: ["EXPIRED"], Recovery: ["RECOVERY"] };
  const held = Object.keys(holds).filter((region) => holds[region].includes(phases[region]));
  if (phases.Lifecycle !== "TERMINATED" && held.length) {
    return { text: held.map((region) => words(phases[region])).join(", "), isHeld: true, regions: held };
  }
  const active = { BOOT: ["Boot"], PROJECT_LIFECYCLE: ["Ingestion", "Council", "Environment"], EXECUTION: ["Execution"] };
  const text = (active[phases.Lifecycle] ?? []).map((region) => `${region}: ${words(phases[region])}`).join(", ");
  return { text: text || words(phases.Lifecycle), isHeld: false, regions: ["Lifecycle"] };
}

/** Whether this is the wait that `swoosh pause` begins. It leaves the project's phases as they are. */
export function isAgentsPause({ step }) {
  return step === "AGENTS_RESUMED";
}

/** One line for a list, such as "Held. Waits for the end of its pause (from: operator)". */
export function statusLine({ condition, waiting_for: waits }) {
  const word = condition === "running" ? "" : condition[0].toUpperCase() + condition.slice(1);
  const more = waits.length > 1 ? `, and ${waits.length - 1} more` : "";
  return [word, waits.length > 0 && `Waits for ${awaitedText(waits[0])}${more}`].filter(Boolean).join(". ");
}

/** What is awaited and from whom, and when its window opens. */
export function awaitedText({ what, who, on_runner: onRunner, opens_in_ms: opensInMs }) {
  const window = opensInMs && `its window opens in ${duration(opensInMs + 999)}`;
  const party = onRunner ? "runner" : who;
  return `${what} (${[who !== "clock" && `from: ${party}`, window].filter(Boolean).join("; ")})`;
}

/** A list item with the commands that may help. */
export function awaitedItem(awaited) {
  const remedy = (each) => element("p", { class: "muted" }, `${each.purpose}: `, command(each.command));
  const text = element("p", { class: PEOPLE.includes(awaited.who) ? "needs-person" : null }, awaitedText(awaited));
  return element("li", { key: awaited.step ?? awaited.what }, text, awaited.remedies.map(remedy));
}
