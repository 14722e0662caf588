// Follows the project that is shown: one stream and one `view/board`, which the top bar, the notifications and the first
// screen share. It goes on in a hidden tab, without the stream, so that the tab can still notify.

import { announceChange, get, live, session, watch } from "./api.js";
import { local, note } from "./node.js";

const NEEDS_READ = 100;
const GLANCE_MS = 5_000;
const NODE_GAP_MS = 400; // a node may have many onlookers, so they read a busy board less often
const NO_CARDS = { limit: 0 };

const listeners = new Set();
let following = null;
let selection = NO_CARDS;

/** The project to follow on a route. `swoosh up` notifies of its own also while the cluster is shown. */
export function followedProject(route) {
  if (route.project === "@cluster") return null; // it has a history, but no board
  return route.project ?? (session.can_act ? session.project : null);
}

/** Follows a project, or none if it is null. With `isGlance` it looks only every few seconds, which costs a node little
 * however busy the project is. That is enough for the views for operators. */
export function follow(project, isGlance) {
  if (following?.project === project && following.isGlance === isGlance) return;
  following?.stop();
  following = null;
  if (project === null) return;
  const read = async () => {
    const asked = selection;
    const more = [`needs:${NEEDS_READ}`, ...(asked.more ?? [])].join(",");
    return { board: await get("view/board", { project, ...asked, more, ...local() }), hasCards: asked !== NO_CARDS };
  };
  const tell = (news) => [...listeners].forEach((listener) => listener(news));
  const reading = live(read, tell, {
    fail: (failure) => tell({ failure }),
    whileHidden: true,
    gapMs: isGlance ? GLANCE_MS : session.can_act ? undefined : NODE_GAP_MS,
  });
  const stopWatching = watch({ project, newest: isGlance ? 1 : null, ...local(), min_index: null }, (name, data) => {
    note(name, data);
    announceChange();
  });
  const stop = () => {
    reading.stop();
    stopWatching();
  };
  following = { project, isGlance, refresh: reading.refresh, stop };
}

/** Says which cards to read: parameters of `view/board`, with `more` as a list. Without an argument, none. */
export function selectCards(parameters = NO_CARDS) {
  selection = parameters;
  if (parameters !== NO_CARDS) following?.refresh();
}

/** Calls back with `{board, hasCards}` or `{failure}` after each read. Returns a function that ends this. */
export function onBoard(listener) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}
