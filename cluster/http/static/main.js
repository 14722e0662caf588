// Starts the page, and shows the view that its address names.
//
// A view's module exports `mount(element, route)`, which returns `{unmount(), update(route)?}`. `update` is called when
// only the tab or the query of the address changes; a view without it is mounted anew.

import { Failed, get, session, sleep, token } from "./api.js";
import { showFailure } from "./banners.js";
import * as board from "./board.js";
import * as cluster from "./cluster.js";
import { element, find, render } from "./dom.js";
import { claimDrafts } from "./drafts.js";
import { follow, followedProject } from "./feed.js";
import { showFrame } from "./frame.js";
import { askForToken, closeGate } from "./gate.js";
import * as graph from "./graph.js";
import * as steps from "./history.js";
import { local, read } from "./node.js";
import * as changes from "./result.js";
import { CLUSTER, parse, projectHref } from "./routes.js";
import { beginSession, nextToken, signIn, takeRefusal } from "./session.js";
import * as statechart from "./statechart.js";
import * as task from "./task.js";
import { button, empty } from "./ui.js";
import * as usage from "./usage.js";

// All views are loaded at the start, because a browser does not try again to load a module that once failed.
const VIEWS = { board, changes, cluster, graph, history: steps, statechart, task, usage };
const RETRY_MS = 2_000;

let current = null;

async function navigate() {
  const address = location.hash;
  const route = parse(address);
  const better = await redirection(route);
  if (address !== location.hash) return;
  if (better) return location.replace(better);
  show(route);
}

function show(route) {
  const identity = JSON.stringify([route.view, route.project, route.task]);
  if (!current) beginSession();
  showFrame(route);
  if (current?.identity === identity && current.view.update) return current.view.update(route);
  const isFirst = current === null;
  current?.view.unmount();
  for (const open of document.querySelectorAll("dialog[open]")) open.close(); // it was about the view that goes
  const place = element("div", { class: "page" });
  find("#view").replaceChildren(place);
  current = { identity, view: (VIEWS[route.view]?.mount ?? mountUnknown)(place, route) };
  follow(followedProject(route), ["statechart", "history", "cluster"].includes(route.view));
  if (isFirst) return;
  scrollTo(0, 0);
  if (document.activeElement.id !== "search") find("main").focus({ preventScroll: true });
}

/** Where a short address leads: `/` to the server's own project or the key's only one, and `#PROJECT` to its board if it has one. */
async function redirection({ view, project }) {
  if (view === "start" && session.project) return projectHref(session.project);
  if (view === "start") return session.projects?.length === 1 ? `#${session.projects[0]}` : CLUSTER;
  if (view !== "project") return null;
  const found = await read("tasks", { project, limit: 1, ...local() }).catch(() => ({ board: false }));
  return projectHref(project, found.board ? "board" : "statechart");
}

function mountUnknown(place) {
  render(
    place,
    element("h1", { class: "visually-hidden" }, "Not found"),
    empty("search", "There is no page at this address", button("Go to the start", { href: "#/" })),
  );
  return { unmount() {} };
}

/** Moves a token from the address into the browser's storage, so that it is neither seen nor bookmarked. */
function takeToken() {
  if (!location.hash.startsWith("#token=")) return;
  const given = new URLSearchParams(location.hash.slice(1));
  history.replaceState(null, "", `#${given.get("to") ?? "/"}`);
  signIn(given.get("token"), localStorage);
}

/** Without a leader, the server cannot read the session. The nodes and their events can still be shown. */
async function showClusterIfReachable() {
  const members = await read("members").catch(() => null);
  const route = parse(location.hash);
  if (members) show(route.view === "cluster" ? route : parse(CLUSTER));
  return Boolean(members);
}

/** Waits until the server answers and accepts the token. After a refusal, it asks again only with another token. */
async function readSession() {
  for (let refusal = takeRefusal(); ; ) {
    if (refusal) {
      askForToken(refusal);
      await nextToken();
    }
    const asked = token();
    try {
      return await get("view/session");
    } catch (failure) {
      if (!(failure instanceof Failed)) throw failure;
      refusal = null;
      if (asked !== token()) continue;
      showFailure(failure);
      if ((failure.needsToken || failure.isForbidden) && !current) refusal = failure.body;
      else await waitForServer();
    }
  }
}

async function waitForServer() {
  closeGate();
  if (!current && (await showClusterIfReachable())) addEventListener("hashchange", showClusterIfReachable);
  await sleep(RETRY_MS);
}

takeToken();
addEventListener("hashchange", takeToken);
Object.assign(session, await readSession());
claimDrafts(session);
beginSession();
closeGate();
showFailure(null);
removeEventListener("hashchange", showClusterIfReachable);
addEventListener("hashchange", navigate);
navigate();
