// Reads a node's own routes, such as `state` and `members`, in the way that costs it least.

import { get } from "./api.js";

export const REPLAY_PATIENCE_MS = 30_000; // the node computes an earlier state anew

let heard = 0; // the newest log entry that the stream told of

/** Takes note of an event of the stream. */
export function note(name, data) {
  if (name === "transition") heard = Math.max(heard, data.index);
  if (name === "close") heard = 0; // the next stream may be that of another node
}

/** What this node has applied is enough for the page, which tells how far behind the node is. It must include what the
 * page has heard of. */
export function local() {
  return { consistency: "local", max_staleness: 1e9, min_index: heard };
}

/** The JSON at a path. The node may repeat what it told another page a second ago. */
export function read(path, query = {}, options = {}) {
  return get(path, query, { ...options, headers: { "Cache-Control": "max-age=1" } });
}
