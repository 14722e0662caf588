// What surrounds every view: the top bar, the document's title, and the shortcuts that work everywhere.

import { run } from "./actions.js";
import { canAct, isLocal, session, showProject, token } from "./api.js";
import { showFailure, watchHealth } from "./banners.js";
import { element, find, render } from "./dom.js";
import { followedProject, onBoard } from "./feed.js";
import { count } from "./format.js";
import { shortcuts, showShortcuts } from "./keys.js";
import { bell, notify } from "./notifications.js";
import { CLUSTER, filterBoard, projectHref } from "./routes.js";
import { signOut } from "./session.js";
import { badge, button, icon, meter } from "./ui.js";

const SEARCH_CHARS = 200;
const SECTIONS = [
  ["board", "Board", "b"],
  ["graph", "Graph", "g"],
  ["usage", "Usage", "u"],
  ["statechart", "Statechart", "s"],
  ["history", "History", "h"],
];

let route = null;
let project = null; // the one that is followed, or else the last one, so that the cluster view has a way back
let board = null;
let removeShortcuts = () => {};

export function showFrame(shown) {
  route = shown;
  const followed = followedProject(route);
  const next = followed ?? project ?? session.project ?? null;
  if (board?.project !== followed) board = null;
  if (next !== project || find("#bar").hidden) {
    project = next;
    showProject(project);
    offerShortcuts();
  }
  if (!followed) showFailure(null);
  watchHealth(route.view !== "cluster");
  find("#bar").hidden = false;
  draw();
  const search = find("#search");
  if (search && search !== document.activeElement) search.value = route.view === "board" ? (route.query.q ?? "") : "";
}

onBoard((news) => {
  showFailure(news.failure ?? null);
  if (!news.board) return;
  board = news.board;
  draw();
  notify(board);
});

function offerShortcuts() {
  const going = ([view, label, key]) => [
    `g ${key}`,
    `Go to ${label}`,
    () => location.assign(projectHref(project, view)),
  ];
  removeShortcuts();
  removeShortcuts = shortcuts("Everywhere", [
    ...(canAct(project) ? [["c", "Add a task", () => run("add", { project })]] : []),
    ...(canAct(project) ? [["G", "Plan a goal", () => run("goal", { project })]] : []),
    ...(project ? [["/", "Search tasks", () => find("#search").select()], ...SECTIONS.map(going)] : []),
    ["g c", "Go to Cluster", () => location.assign(CLUSTER)],
    ["?", "Show these shortcuts", showShortcuts],
  ]);
}

function draw() {
  const needs = board?.needs_total ? `(${count(board.needs_total)}) ` : "";
  if (route.view !== "cluster")
    document.title = `${needs}${[route.task, route.project, "SWOOSH"].filter(Boolean).join(" – ")}`;
  const skip = button("Skip to the content", { kind: "skip", onclick: () => find("main").focus() });
  const help = button("Keyboard shortcuts", {
    icon: "keyboard",
    kind: "quiet icon-only bar-help",
    onclick: showShortcuts,
  });
  const tools = element(
    "div",
    { key: "tools", class: "bar-tools" },
    board && usage(),
    help,
    project && bell(draw),
    project && actions(),
  );
  render(find("#bar"), skip, brand(), navigation(), project && searchBox(), tools, account());
}

function account() {
  if (!token()) return null;
  const name = session.user ?? "a token";
  return element(
    "div",
    { key: "account", class: "bar-account", title: `Signed in as ${name}` },
    element("span", { class: "truncate" }, element("span", { class: "visually-hidden" }, "Signed in as "), name),
    button("Sign out", { icon: "sign-out", kind: "quiet icon-only", onclick: signOut }),
  );
}

function brand() {
  const mark = element("img", { src: "page/icon.svg", alt: "", width: 22, height: 22 });
  return element(
    "a",
    { class: "bar-brand", href: "#/" },
    mark,
    element("span", { class: "bar-name" }, "SWOOSH"),
    project && element("span", { class: "bar-project truncate" }, project),
  );
}

function navigation() {
  const here = ["task", "changes"].includes(route.view) ? "board" : route.view;
  const link = (view, label, href) => {
    const needs =
      view === "board" &&
      board?.needs_total > 0 &&
      element("span", { class: "bar-needs", title: "Needs you" }, count(board.needs_total));
    return element("a", { key: view, href, "aria-current": view === here ? "page" : null }, label, needs);
  };
  const sections = project ? SECTIONS.map(([view, label]) => link(view, label, projectHref(project, view))) : [];
  return element("nav", { "aria-label": "Views" }, sections, link("cluster", "Cluster", CLUSTER));
}

function searchBox() {
  const search = (text) => filterBoard(project, { q: text.trim() });
  const leave = (event) => {
    if (event.key === "Escape" && event.currentTarget.value) search((event.currentTarget.value = ""));
    if (event.key === "Escape") find("main").focus({ preventScroll: true });
    if (["Enter", "ArrowDown"].includes(event.key)) find(".board-card a")?.focus();
    if (["Escape", "Enter", "ArrowDown"].includes(event.key)) event.preventDefault();
  };
  const field = {
    id: "search",
    type: "search",
    placeholder: "Search tasks",
    "aria-label": "Search tasks",
    maxlength: SEARCH_CHARS,
    autocomplete: "off",
  };
  const input = element("input", { ...field, oninput: (event) => search(event.currentTarget.value), onkeydown: leave });
  return element(
    "div",
    { key: "search", class: "bar-search", role: "search" },
    icon("search"),
    input,
    element("kbd", { "aria-hidden": true }, "/"),
  );
}

function usage() {
  const { day_summary: today, day_budget: budget } = board;
  return element(
    "a",
    { key: "usage", class: "bar-usage", href: projectHref(project, "usage"), title: today.hint },
    element("span", { class: "truncate" }, element("span", { class: "muted" }, `${today.label} `), today.text),
    budget && budget.percent !== null && meter(budget.percent, 100, "Today's budget"),
  );
}

function actions() {
  if (!canAct(project)) {
    if (session.can_act && !project) return null;
    const hint = isLocal()
      ? "Your key may only read this project."
      : "This page is read-only. Run `swoosh open` with your key for the page with actions.";
    return element("span", { class: "row", title: hint }, badge("Read-only", "neutral", "lock"));
  }
  const [name, label, iconName] = board?.pause ? ["resume", "Resume", "play"] : ["pause", "Pause", "pause"];
  const seen = board?.pause?.seen;
  const text = (words) => element("span", { class: "bar-label" }, words);
  return [
    board && button(text(label), { key: "pause", icon: iconName, onclick: () => run(name, { project, seen }) }),
    button(text("Add task"), { key: "add", icon: "plus", kind: "primary", onclick: () => run("add", { project }) }),
  ];
}
