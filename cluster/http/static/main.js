// The router: shows the view that the address names.
//
// A view's module exports `mount(element, route)`, which returns `{unmount(), update(route)?}`. `update` is called when
// only the tab or the query of the address changes; a view without it is mounted anew.

import { announceChange, get, keepToken, session, watch } from "./api.js";
import { element, find } from "./dom.js";
import { shortcuts, showShortcuts } from "./keys.js";
import { parse } from "./routes.js";

const VIEWS = {
  task: () => import("./task.js"),
  usage: () => import("./usage.js"),
};

let current = null;

async function navigate() {
  const route = parse(location.hash);
  const identity = [route.view, route.project, route.task].join("/");
  if (current?.identity === identity && current.view.update) return current.view.update(route);
  const module = await VIEWS[route.view]?.();
  current?.view.unmount();
  current?.stopWatching();
  const place = element("div", { class: "page" });
  find("main").replaceChildren(place);
  current = module && { identity, view: module.mount(place, route), stopWatching: watch({ project: route.project }, announceChange) };
}

if (location.hash.startsWith("#token=")) {
  keepToken(location.hash.slice("#token=".length), localStorage);
  history.replaceState(null, "", "#");
}
Object.assign(session, await get("view/session"));
shortcuts("Everywhere", [["?", "Show these shortcuts", showShortcuts]]);
addEventListener("hashchange", navigate);
navigate();
