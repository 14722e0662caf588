// The parts of the cluster view: the verdict, the nodes, the projects, and what was accepted lately.

import { remaining } from "./consensus.js";
import { element, find, render, say } from "./dom.js";
import { duration, time, words } from "./format.js";
import { acceptedItem, fill, refusedItem } from "./lists.js";
import { local, read } from "./node.js";
import { isImpaired, statusLine } from "./project-status.js";

const ROWS = 50;
const ROWS_MAX = 200;
const ACCEPTED_SHOWN = 10;
const REFUSED_SHOWN = 6;
const REREAD_MS = 5_000; // a busy node shall not notice its readers
export const VERDICTS = {
  healthy: "Healthy",
  degraded: "Degraded",
  needs_attention: "Needs attention",
  refusing: "Refusing work",
  no_leader: "No leader",
  diverged: "Nodes disagree",
  cold: "Starting",
  silent: "No response",
};

// --- verdict and nodes -----------------------------------------------------------------------------------------------

export function showVerdict(status, summary) {
  find("#cluster").dataset.status = status;
  document.title = `${VERDICTS[status]} – SWOOSH`;
  say("#status", VERDICTS[status]);
  say("#summary", summary);
}

export function showMembers({ members, joining = [], checkpoint }) {
  render(find("#members tbody"), members.map(memberRow));
  const troubles = members.filter((member) => member.trouble).map((member) => `${member.id}: ${member.trouble}`);
  const agreed = checkpoint && `${checkpoint.nodes.length} of ${members.length} nodes agreed on the state at entry `;
  const areSame = [...members, ...joining].every((member) => member.agrees);
  const state = areSame ? "All nodes have the same state." : agreed ? agreed + checkpoint.index.toLocaleString() : "";
  say("#agreement", [...troubles, state].join("\n"));
}

function memberRow(member) {
  const role = member.reachable ? member.role : "cannot be reached";
  const differs = member.agrees === false;
  return element(
    "tr",
    { class: member.reachable ? member.role : "away" },
    element("th", { scope: "row" }, member.id),
    element("td", { class: "role" }, role),
    element("td", {}, Number.isInteger(member.running_s) ? duration(1000 * member.running_s) : "–"),
    element("td", {}, member.lag === null ? "–" : member.lag.toLocaleString()),
    element("td", { class: differs ? "bad" : "hash", title: member.cluster_hash ?? "" }, hashText(member, differs)),
    member.certificate_until === null ? element("td", {}, "–") : remaining("td", member.certificate_until),
  );
}

function hashText(member, differs) {
  const short = member.cluster_hash?.replace("sha256-", "").slice(0, 8) ?? "–";
  return differs ? `${short} differs` : short;
}

// --- projects --------------------------------------------------------------------------------------------------------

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

async function readPage(page) {
  page.isOutdated = false; // changes from now on may be missing in the answer
  await fillPage(page).catch((error) => {
    page.isOutdated = true;
    throw error;
  });
}

async function fillPage(page) {
  const search = find("#projects input").value.trim().toLowerCase();
  const end = pages[pages.indexOf(page) + 1]?.after; // new projects make a page longer
  const limit = pages.length === 1 ? ROWS : ROWS_MAX;
  const found = await read("projects", { after: page.after, limit, search, ...local() });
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
  const last = row.seq ? [time(Date.parse(row.hlc_last.split("#")[0]))] : [];
  return element(
    "li",
    {},
    projectLink(row.project),
    element("span", { class: isHeld || isImpaired(row) ? "bad" : null }, line || "Waits for nothing"),
    ...last,
  );
}

function projectLink(project) {
  return element("strong", {}, element("a", { id: `open-${project}`, href: `#${project}` }, project));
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

export function listenToProjects() {
  find("#projects ol").addEventListener("scroll", readOn);
  find("#projects input").addEventListener("input", () => {
    pages = [pageAfter("")];
    following = null;
    find("#projects ol").replaceChildren();
    return readPage(pages[0]).catch(() => {}); // it stays outdated
  });
}

// --- accepted and refused lately ------------------------------------------------------------------------------------

const accepted = new Map(); // by project and number, so that a stream that begins again adds nothing twice

export function see(record) {
  accepted.set(`${record.project} ${record.seq}`, record);
  for (const old of newestFirst().slice(ACCEPTED_SHOWN)) accepted.delete(`${old.project} ${old.seq}`);
  if (record.seq === 1) return expectChanges();
  for (const page of pages) page.isOutdated ||= page.rows.some((row) => row.project === record.project);
}

function newestFirst() {
  return [...accepted.values()].sort((one, other) => other.index - one.index || other.seq - one.seq);
}

export function showAccepted() {
  fill("#accepted", newestFirst().map(acceptedItem));
}

let refusalsReadAt = 0;

export async function showRefused() {
  if (Date.now() - refusalsReadAt < REREAD_MS) return;
  refusalsReadAt = Date.now();
  const { rejections } = await read("rejections", { limit: REFUSED_SHOWN, everywhere: true });
  fill("#refused", rejections.map(refusedItem));
}
