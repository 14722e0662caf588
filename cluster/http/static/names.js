// The names under which keys are registered. Keys that are not registered are shown by their last digits.

import { local, read } from "./node.js";

let names = {};
let areKnown = false;

/** Lets `learnNames` read the names again. */
export function forgetNames() {
  areKnown = false;
}

export async function learnNames() {
  if (areKnown) return;
  const { projection } = await read("state", { project: "@cluster", projection: "Identities", ...local() });
  names = projection.Identities.Entries;
  areKnown = true;
}

export function nameOf(principal) {
  return names[principal]?.Name ?? (principal.startsWith("hmmm:pubkey:") ? `key …${principal.slice(-8)}` : principal);
}
