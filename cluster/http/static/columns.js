// The board's cards in columns, and the filters above them.

import { element } from "./dom.js";
import { ago, count, elapsed } from "./format.js";
import { filterBoard, projectHref, taskHref } from "./routes.js";
import { button, empty, icon, stateIcon, statusBadge } from "./ui.js";

// From left to right. A state after the first of its lane is shown only if it has tasks, and so is STUCK.
// A finished board has no empty column.
const LANES = [["OPEN"], ["CLAIMED"], ["STUCK"], ["DONE"], ["ACCEPTED", "MERGED", "DROPPED"]];
const ALWAYS_SHOWN = ["OPEN", "CLAIMED", "DONE", "MERGED"];
const MORE = 40;
const CARDS_MAX = 500; // of one column; the server sends no more

/** `showMore(state, limit)` is called when somebody wants more cards of a column. */
export function columnsSection(board, query, showMore) {
  const { project, progress, work_progress: work } = board;
  const columns = board.columns.filter(({ state }) => !query.state || state === query.state);
  const isFiltered = Boolean(query.q || query.state || query.agent);
  const found = columns.reduce((sum, column) => sum + column.total, 0);
  const shown = columns.filter((column) => column.total || (!board.all_done && ALWAYS_SHOWN.includes(column.state)));
  const lanes = LANES.map((states) => shown.filter((column) => states.includes(column.state))).filter(
    (lane) => lane.length,
  );
  const lane = (parts) =>
    element(
      "div",
      { key: LANES.findIndex((states) => states.includes(parts[0].state)), class: "board-lane" },
      parts.map((part) => column(part, project, showMore)),
    );
  const summary = isFiltered
    ? `${count(found)} of ${count(progress.total - progress.removed)} tasks`
    : work.total > 0 && progressText(work);
  const nothing = isFiltered
    ? empty("search", "No task matches", "The search looks at the id, title, text and agents of each task.")
    : empty("check-circle", "No task is left", "Finished tasks are removed after the retention period.");
  return element(
    "section",
    { key: "columns", id: "columns", "aria-labelledby": "columns-title" },
    element(
      "div",
      { class: "row board-head" },
      element("h2", { id: "columns-title" }, "Board"),
      !isFiltered && work.total > 0 && progressBar(work),
      element("p", { class: "count", role: isFiltered ? "status" : null }, summary),
      element(
        "div",
        { class: "row push" },
        isFiltered && button("Clear filters", { href: projectHref(project), kind: "quiet small", icon: "x" }),
        filters(board, query),
      ),
    ),
    found ? element("div", { class: "board-lanes" }, lanes.map(lane)) : nothing,
  );
}

/** Says how many tasks are finished and, unless all of those are merged, how they ended. */
function progressText({ total, finished, counts, removed }) {
  const text = `${count(finished)} of ${count(total)} finished`;
  if (finished === counts.MERGED) return text;
  const outcomes = [
    [counts.MERGED, "merged"],
    [finished - counts.MERGED - counts.DROPPED - removed, "with nothing to merge"],
    [counts.DROPPED, "dropped"],
    [removed, "removed"],
  ];
  const parts = outcomes.filter(([number]) => number > 0).map(([number, outcome]) => `${count(number)} ${outcome}`);
  return `${text}: ${parts.join(", ")}`;
}

function progressBar({ total, finished, counts }) {
  const part = (tone, number) =>
    element("span", { class: `tone-${tone}`, style: { width: `${(100 * number) / total}%` } });
  const parts = [part("good", finished), part("accent", counts.CLAIMED + counts.DONE), part("bad", counts.STUCK)];
  return element("span", { class: "meter board-progress", "aria-hidden": true }, parts);
}

function filters({ project, agents, columns }, query) {
  const names = [
    ...agents.map((agent) => agent.name),
    ...columns.flatMap((each) => each.cards.map((card) => card.agent)),
    query.agent,
  ];
  const choice = (name, label, all, options) => {
    const onchange = (event) => filterBoard(project, { [name]: event.currentTarget.value });
    const option = ([value, text]) =>
      element("option", { key: value, value, selected: value === (query[name] ?? "") }, text);
    return element("select", { key: name, "aria-label": label, onchange }, [["", all], ...options].map(option));
  };
  return [
    choice(
      "state",
      "Filter by state",
      "All states",
      columns.map(({ state, title }) => [state, title]),
    ),
    choice(
      "agent",
      "Filter by agent",
      "All agents",
      [...new Set(names.filter(Boolean))].sort().map((name) => [name, name]),
    ),
  ];
}

function column({ state, title, total, cards }, project, showMore) {
  const rest = total - cards.length;
  const label = cards.length ? `Show ${count(Math.min(rest, MORE))} more` : `Show ${title.toLowerCase()} tasks`;
  const more = button(label, {
    kind: "quiet small",
    onclick: () => showMore(state, Math.min(cards.length + MORE, CARDS_MAX)),
  });
  return element(
    "div",
    { key: state, class: "board-column", "data-state": state },
    element("h3", {}, stateIcon(state), title, " ", element("span", { class: "count" }, count(total))),
    element(
      "ol",
      { class: "plain" },
      cards.map((each) => card(each, title, project)),
    ),
    rest > 0 &&
      (cards.length < CARDS_MAX
        ? more
        : element("p", { class: "muted small" }, `Search to find the other ${count(rest)}.`)),
  );
}

function card({ id, title, state, status, since_ms: since, agent, line, badges, used }, columnTitle, project) {
  const shown = [...(status.text === columnTitle ? [] : [status]), ...badges];
  const spent =
    used && (used.cost_micros !== null ? used.cost_text : used.tokens !== null && `${used.tokens_text} tokens`);
  return element(
    "li",
    { key: id, class: "board-card" },
    element(
      "div",
      { class: "board-card-line" },
      element("span", { class: "truncate" }, id),
      state === "CLAIMED" ? elapsed(since) : ago(since),
    ),
    element("a", { href: taskHref(project, id) }, title),
    line && element("p", {}, line),
    element(
      "div",
      { class: "board-card-foot" },
      shown.map(statusBadge),
      agent && element("span", { class: "truncate" }, icon("agent"), " ", agent),
      spent && element("span", { class: "number push" }, spent),
    ),
  );
}
