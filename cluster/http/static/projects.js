// The projects in the cluster view: how many need a person, and their list. The list's filter is in the address, as `q`,
// `attention` and `phase`, and the node applies it.

import { live } from "./api.js";
import { element, find, render, say } from "./dom.js";
import { count, plural, time, words } from "./format.js";
import { local, read } from "./node.js";
import { isAgentsPause, isImpaired, standing, statusLine } from "./project-status.js";
import { clusterHref, historyHref, projectHref } from "./routes.js";

const ROWS = 50;
const ROWS_MAX = 200;
const REREAD_MS = 5_000; // a busy node shall not notice its readers
const COUNTING_MS = 60_000; // a node that has just started reads all its projects first
const ATTENTION = { quarantined: "quarantined", paused: "paused", degraded: "degraded", waiting: "waiting for a person" };
const ANY = Object.keys(ATTENTION).join(",");

let filter = {};
let counts = null;
let isTyping = false; // then the field for the search may be ahead of the address

/** Counts the projects, and keeps that up to date. Returns a function that ends this. */
export function watchAttention() {
  const readCounts = async () =>
    (await read("projects", { limit: 1, counts: true, ...local() }, { patience: COUNTING_MS })).counts;
  const show = (found) => {
    if (counts) expectChanges();
    counts = found;
    drawFilter();
    drawAttention();
  };
  const fail = () => {
    counts = null;
    say("#attention", "It is unknown which projects need a person.");
  };
  counts = null;
  say("#attention", "Counting the projects that need a person…");
  return live(readCounts, show, { fail, gapMs: REREAD_MS, pollMs: 0 }).stop;
}

function drawAttention() {
  const showList = () => {
    find("#projects").scrollIntoView();
    find("#projects ol").focus({ preventScroll: true });
  };
  const link = (attention, text) => {
    const href = clusterHref({ attention, q: null, phase: null });
    return element("a", { key: attention, class: "button", href, onclick: () => setTimeout(showList) }, text);
  };
  const { need_person: total, attention } = counts;
  const reasons = Object.entries(ATTENTION).filter(([name]) => attention[name]);
  render(
    find("#attention"),
    total ? link(ANY, `${plural(total, "project")} ${total === 1 ? "needs" : "need"} a person`) : "No project needs a person.",
    reasons.map(([name, label]) => link(name, `${count(attention[name])} ${label}`)),
  );
}

function drawFilter() {
  const choices = (name, labels) => {
    const chosen = filter[name] ?? "";
    const all = Object.entries({ ...labels, [chosen]: labels[chosen] ?? chosen });
    const options = all.map(([value, label]) => element("option", { key: value, value, selected: value === chosen }, label));
    render(find(`#projects [name=${name}]`), options);
    find(`#projects [name=${name}]`).value = chosen;
  };
  const phase = ([name, number]) => [name, `${name.replace(/:(.*)/, (_, each) => `: ${words(each)}`)} (${count(number)})`];
  choices("attention", { "": "In any state", [ANY]: "needing a person for any reason", ...ATTENTION });
  choices("phase", { "": "In any phase", ...Object.fromEntries(Object.entries(counts?.phases ?? {}).map(phase)) });
}

// --- the list --------------------------------------------------------------------------------------------------------

/** Shows the projects that the query of the address selects. */
export function filterProjects({ q, attention, phase }) {
  const isSame = JSON.stringify({ q, attention, phase }) === JSON.stringify(filter);
  filter = { q, attention, phase };
  if (find("#projects input").value.trim() !== (q ?? "") && !isTyping) find("#projects input").value = q ?? "";
  isTyping = false;
  drawFilter();
  if (counts) drawAttention();
  if (isSame) return;
  pages = [pageAfter("")];
  following = null;
  find("#projects ol").replaceChildren();
  say("#projects p", "Reading…");
  readPage(pages[0]).catch(() => {}); // it stays outdated
}

// Pages of the list, each with the id before its first row. The next one is read when somebody scrolls to the end.
const pageAfter = (after) => ({ after, rows: [], items: [], isOutdated: true });
let pages = [pageAfter("")];
let following = null; // the last id read, if there are more
let readAt = 0;

/** Reads the pages in view again of whose projects one has changed. The others are read when they come into view. */
export async function showProjects() {
  const due = pages.filter((page) => page.isOutdated && isInView(page));
  if (!due.length || Date.now() - readAt < REREAD_MS) return;
  readAt = Date.now();
  await Promise.all(due.map(readPage));
}

/** Lets all pages be read again: any project may have changed. */
export function expectChanges() {
  for (const page of pages) page.isOutdated = true;
}

/** Takes note of a step. Under a filter, it may also bring a project into the list. */
export function seeStep({ project, seq }) {
  if (seq === 1 || filter.attention || filter.phase) return expectChanges();
  for (const page of pages) page.isOutdated ||= page.rows.some((row) => row.project === project);
}

async function readPage(page) {
  page.isOutdated = false; // changes from now on may be missing in the answer
  await fillPage(page).catch((error) => {
    page.isOutdated = true;
    if (pages.includes(page)) say("#projects p", `The projects cannot be read. ${error.message}`);
    throw error;
  });
}

async function fillPage(page) {
  const { q, attention, phase } = filter;
  const end = pages[pages.indexOf(page) + 1]?.after; // new projects make a page longer
  const limit = pages.length === 1 ? ROWS : ROWS_MAX;
  const asked = { after: page.after, limit, search: q?.toLowerCase(), attention, phase, ...local() };
  const found = await read("projects", asked, attention || phase ? { patience: COUNTING_MS } : {});
  if (!pages.includes(page)) return; // another search has begun
  const rows = found.projects.filter(({ project }) => project !== "@cluster" && (!end || project <= end));
  const items = rows.map(projectItem);
  const focused = document.activeElement.id;
  find("#projects ol").insertBefore(element("li"), page.items[0] ?? null).replaceWith(...items);
  for (const item of page.items) item.remove();
  if (focused) document.getElementById(focused)?.focus({ preventScroll: true });
  Object.assign(page, { items, rows });
  if (page === pages.at(-1)) following = found.next;
  const total = found.total.toLocaleString();
  say("#projects p", found.total === 1 ? "1 project" : found.total ? `${total} projects` : "No project");
}

function isInView({ items }) {
  const list = find("#projects ol").getBoundingClientRect();
  const [first, last] = [items[0], items.at(-1)].map((item) => item?.getBoundingClientRect());
  return !first || (first.top < list.bottom && last.bottom > list.top);
}

async function readOn() {
  const list = find("#projects ol");
  if (following === null || list.scrollTop + 2 * list.clientHeight < list.scrollHeight) return;
  const page = pageAfter(following);
  following = null;
  pages.push(page);
  await readPage(page).catch(() => {
    pages.pop();
    following = page.after;
  });
}

function projectItem(row) {
  const { text, isHeld } = standing(row.phases);
  const cycle = row.phases.Lifecycle === "EXECUTION" && !isHeld && text;
  const line = [cycle, statusLine(row)].filter(Boolean).join(". ");
  const last = row.seq ? [historyLink(row)] : [];
  return element(
    "li",
    {},
    projectLink(row.project, isHeld),
    element("span", { class: isHeld || isImpaired(row) || row.waiting_for.some(isAgentsPause) ? "bad" : null }, line || "Waits for nothing"),
    ...last,
  );
}

function historyLink({ project, hlc_last: last }) {
  const attributes = { id: `history-${project}`, href: historyHref(project), "aria-label": `History of ${project}` };
  return element("div", { class: "row" }, time(Date.parse(last.split("#")[0])), element("a", attributes, "History"));
}

/** The statechart says why a project is held. */
function projectLink(project, isHeld) {
  return element("strong", {}, element("a", { id: `open-${project}`, href: isHeld ? projectHref(project, "statechart") : `#${project}` }, project));
}

export function listenToProjects() {
  find("#projects ol").addEventListener("scroll", readOn);
  find("#projects input").addEventListener("input", ({ target }) => {
    const href = clusterHref({ q: target.value.trim() });
    isTyping = href !== location.hash;
    location.replace(href);
  });
  for (const choice of document.querySelectorAll("#projects select"))
    choice.addEventListener("change", () => location.assign(clusterHref({ [choice.name]: choice.value })));
}
