// Beside the board: what each agent does now, and the merge queue.

import { run } from "./actions.js";
import { canAct } from "./api.js";
import { element } from "./dom.js";
import { ago, count, elapsed, shortCommit, withCode } from "./format.js";
import { taskHref } from "./routes.js";
import { button, foldButton, icon, statusBadge, toneOf } from "./ui.js";

const AGENTS_SHOWN = 6; // until the list is unfolded
const QUEUED_SHOWN = 4;
const CHECKS_SHOWN = 3;

function section(id, title, note, ...body) {
  const head = element(
    "div",
    { class: "card-head" },
    element("h2", { id: `${id}-title` }, title),
    element("span", { class: "count push truncate" }, note),
  );
  return element("section", { id, class: "card", "aria-labelledby": `${id}-title` }, head, body);
}

function nothing(...text) {
  return element("p", { key: "nothing", class: "side-part muted" }, text);
}

function taskLink({ id, title }, project) {
  return element("a", { class: "truncate", href: taskHref(project, id), title }, title);
}

// --- agents ----------------------------------------------------------------------------------------------------------

export function agentsSection({ project, agents, agents_total: total }, folding) {
  if (!total)
    return section(
      "agents",
      "Agents",
      null,
      nothing("No agent is running. ", element("code", {}, "swoosh up --agent NAME"), " starts some."),
    );
  const busy = agents.filter((agent) => agent.task);
  const alike = Map.groupBy(
    agents.filter((agent) => !agent.task),
    ({ status, detail }) => `${status.text} ${detail}`,
  );
  const rows = [...busy, ...[...alike.values()].map(together)];
  const rest = rows.length - AGENTS_SHOWN;
  return section(
    "agents",
    "Agents",
    total > agents.length ? count(total) : `${count(busy.length)} of ${count(total)} busy`,
    element(
      "ul",
      { class: "plain" },
      (folding.isUnfolded ? rows : rows.slice(0, AGENTS_SHOWN)).map((agent) => agentItem(agent, project)),
    ),
    rest > 0 && element("div", { class: "list-end" }, foldButton(folding, rest)),
  );
}

/** One row for agents that have no task for the same reason. */
function together(agents) {
  if (agents.length === 1) return agents[0];
  const names = agents.map((agent) => agent.name).join(", ");
  return {
    ...agents[0],
    name: `${count(agents.length)} agents`,
    names,
    since_ms: Math.max(...agents.map((agent) => agent.since_ms)) || null,
  };
}

function agentItem({ name, names, status, since_ms: since, task, detail, seen, can_resume: canResume }, project) {
  const tool = (action, label, iconName) =>
    button(label, {
      icon: iconName,
      kind: "quiet small icon-only",
      onclick: () => run(action, { project, task: task.id, seen }),
    });
  const tools = canAct(project) &&
    task &&
    task.state === "CLAIMED" && [
      tool("message", `Send a message to ${name}`, "comment"),
      tool("stop", `Stop ${name}`, "stop"),
    ];
  return element(
    "li",
    { key: `${names ?? name} ${task?.id}`, class: `side-part agent tone-${toneOf(status.tone)}` },
    element(
      "div",
      { class: "side-line" },
      element("span", { class: status.tone === "active" ? "agent-dot pulse" : "agent-dot" }),
      element("strong", {}, name),
      element("span", { class: "agent-status" }, status.text),
      since && element("span", { class: "push muted small" }, elapsed(since)),
      tools && element("span", { class: "agent-tools" }, tools),
    ),
    task && element("a", { class: "agent-task", href: taskHref(project, task.id), title: task.title }, task.title),
    names && element("p", { class: "agent-detail brief", title: names }, names),
    detail && element("p", { class: task ? "agent-detail brief" : "agent-detail", title: detail }, withCode(detail)),
    canResume &&
      canAct(project) &&
      element(
        "p",
        { class: "agent-detail" },
        button("Try again now", { icon: "play", kind: "small", onclick: () => run("resume", { project, seen }) }),
      ),
  );
}

// --- the merge queue -------------------------------------------------------------------------------------------------

export function queueSection({ project, queue }) {
  const { running, waiting, checks } = queue;
  return section(
    "queue",
    "Merge queue",
    element("span", { title: queue.commit && `At ${shortCommit(queue.commit)}` }, icon("merge"), " ", queue.target),
    running && batch(running, project),
    waiting.length > 0 &&
      part(
        "waiting",
        "Waiting",
        queue.waiting_total,
        waiting.slice(0, QUEUED_SHOWN).map((each) => waitingItem(each, project)),
      ),
    !running &&
      !waiting.length &&
      nothing(
        queue.check
          ? ["The queue is empty. Approved work is merged when ", element("code", {}, queue.check), " passes."]
          : "The queue is empty. Approved work is merged without a check.",
      ),
    checks.length > 0 && part("checks", "Latest checks", 0, checks.slice(0, CHECKS_SHOWN).map(checkItem)),
  );
}

function part(key, title, total, items) {
  return element("div", { key, class: "side-part" }, element("h3", {}, title), list(items, total));
}

function list(items, total) {
  return element(
    "ol",
    { class: "plain side-list" },
    items,
    total > items.length && element("li", { class: "muted" }, `and ${count(total - items.length)} more`),
  );
}

function batch({ subject, since_ms: since, tasks, total }, project) {
  const items = tasks
    .slice(0, QUEUED_SHOWN)
    .map((task) => element("li", { key: task.id, class: "side-line" }, taskLink(task, project)));
  const head = [
    icon("spinner", "accent"),
    element("strong", {}, `Checking ${subject}`),
    element("span", { class: "push muted small" }, elapsed(since)),
  ];
  return element(
    "div",
    { key: "batch", class: "side-part queue-batch" },
    element("div", { class: "side-line" }, head),
    list(items, total),
  );
}

function waitingItem({ task, why }, project) {
  return element(
    "li",
    { key: task.id },
    element("div", { class: "side-line" }, taskLink(task, project)),
    element("p", { class: "muted small truncate", title: why }, why),
  );
}

function checkItem({ number, status, subject, result, ended_ms: ended }) {
  const parts = [
    statusBadge(status),
    element("span", { class: "truncate" }, subject),
    element("span", { class: "push muted small" }, ago(ended)),
  ];
  return element("li", { key: number, class: "side-line", title: result }, parts);
}
