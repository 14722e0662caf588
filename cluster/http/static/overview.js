// The parts of the cluster view: the verdict, the nodes, and what was accepted lately.

import { remaining } from "./consensus.js";
import { element, find, render, say } from "./dom.js";
import { duration } from "./format.js";
import { acceptedItem, fill, refusedItem } from "./lists.js";
import { read } from "./node.js";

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
  asking: "Connecting",
  stale: "Out of date",
  silent: "No response",
};

// --- verdict and nodes -----------------------------------------------------------------------------------------------

export function showVerdict(status, summary) {
  find("#cluster").dataset.status = status;
  document.title = `${VERDICTS[status]} – SWOOSH`;
  say("#status", VERDICTS[status]);
  say("#summary", summary);
}

export function showMembers({ members, joining = [], checkpoint, leader }) {
  render(find("#members tbody"), members.map((member) => memberRow(member, leader)));
  const troubles = members.filter((member) => member.trouble).map((member) => `${member.id}: ${member.trouble}`);
  const agreed = checkpoint && `${checkpoint.nodes.length} of ${members.length} nodes agreed on the state at entry `;
  const areSame = [...members, ...joining].every((member) => member.agrees);
  const state = areSame ? "All nodes have the same state." : agreed ? agreed + checkpoint.index.toLocaleString() : "";
  say("#agreement", [...troubles, state].join("\n"));
}

function memberRow(member, leader) {
  const known = member.role === "leader" && member.id !== leader ? "unknown" : member.role; // it has not noticed yet
  const role = member.reachable ? known : "cannot be reached";
  const differs = member.agrees === false;
  return element(
    "tr",
    { class: member.reachable ? known : "away" },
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

// --- accepted and refused lately ------------------------------------------------------------------------------------

const accepted = new Map(); // by project and number, so that a stream that begins again adds nothing twice

export function see(record) {
  accepted.set(`${record.project} ${record.seq}`, record);
  for (const old of newestFirst().slice(ACCEPTED_SHOWN)) accepted.delete(`${old.project} ${old.seq}`);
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
  const { rejections } = await read("rejections", { limit: REFUSED_SHOWN, everywhere: true }).catch((error) => {
    refusalsReadAt = 0; // the list is not up to date until a read succeeds
    throw error;
  });
  fill("#refused", rejections.map(refusedItem));
}
