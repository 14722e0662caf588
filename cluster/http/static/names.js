// The names under which keys are registered. Keys that are not registered are shown by their last digits.

import { local, read } from "./node.js";

const SHORT_KEY_CHARS = 12;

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

/** The ways in which `swoosh log --signer` accepts a key. */
export function spellingsOf(principal) {
  return [principal, principal.slice(-SHORT_KEY_CHARS), names[principal]?.Name];
}

export function isKnownSigner(text) {
  return principalsOf(text).length > 0;
}

/** The registered keys that have this spelling. */
export function principalsOf(text) {
  return Object.keys(names).filter((principal) => spellingsOf(principal).includes(text));
}

/** A text in which each registered key is replaced by its name. */
export function withNames(text) {
  return text.replaceAll(/hmmm:pubkey:ed25519:[\w+/=-]+/g, (principal) => names[principal]?.Name ?? principal);
}

export function nameOf(principal) {
  return names[principal]?.Name ?? (principal.startsWith("hmmm:pubkey:") ? `key …${principal.slice(-8)}` : principal);
}
