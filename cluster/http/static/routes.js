// The page's addresses. A route is `{view, project, task, tab, query}`, and all of it is in the fragment of the URL.

const PROJECT_VIEWS = ["board", "changes", "graph", "usage", "statechart", "history"];
export const CLUSTER = "#/cluster";

/** The address of one of a project's views. Empty values of the query are left out. */
export function projectHref(project, view = "board", query = {}) {
  const base = `#/${encodeURIComponent(project)}`;
  return withQuery(view === "board" && base !== CLUSTER ? base : `${base}/${view}`, query); // a project may be named "cluster"
}

export function historyHref(project, query) {
  return projectHref(project, "history", query);
}

/** Shows an address. If that is the present one, its view is updated all the same. */
export function goTo(href) {
  if (href === location.hash) dispatchEvent(new HashChangeEvent("hashchange"));
  else location.assign(href);
}

/** The address of the cluster view, with some changes to its timeline's period or to its filter for projects. */
export function clusterHref(changes) {
  const { view, query } = parse(location.hash);
  return withQuery(CLUSTER, { ...(view === "cluster" && query), ...changes });
}

export function taskHref(project, task, tab = null, query = {}) {
  return withQuery(`#/${[project, "tasks", task, tab].filter(Boolean).map(encodeURIComponent).join("/")}`, query);
}

function withQuery(path, query) {
  const text = String(new URLSearchParams(Object.entries(query).filter(([, value]) => value)));
  return text ? `${path}?${text}` : path;
}

/** The route of a fragment. Its view is "start" if the fragment is empty, "project" for the short form `#PROJECT`, and
 * "unknown" if it means nothing. */
export function parse(fragment) {
  const [, path, search] = fragment.match(/^#?([^?]*)\??(.*)$/s);
  const route = {
    view: "unknown",
    project: null,
    task: null,
    tab: null,
    query: Object.fromEntries(new URLSearchParams(search)),
  };
  if (`#${path}` === CLUSTER) return { ...route, view: "cluster" };
  let parts;
  try {
    parts = path.split("/").filter(Boolean).map(decodeURIComponent);
  } catch {
    return route;
  }
  const [project, view = "board", task, tab = null] = parts;
  if (!project) return { ...route, view: "start" };
  if (!path.startsWith("/")) return { ...route, view: "project", project };
  if (view === "tasks" && task) return { ...route, view: "task", project, task, tab };
  return PROJECT_VIEWS.includes(view) ? { ...route, view, project } : route;
}

/** Shows a board with some of its filters changed. If a board is shown already, its other filters stay. */
export function filterBoard(project, changes) {
  const { view, query } = parse(location.hash);
  if (view === "board") location.replace(projectHref(project, "board", { ...query, ...changes }));
  else location.assign(projectHref(project, "board", changes));
}
