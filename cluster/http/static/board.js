// The first screen of a project: what needs a person, the result so far, the board, the agents and the merge queue.

import { run } from "./actions.js";
import { canAct, isLocal } from "./api.js";
import { briefSection } from "./brief.js";
import { columnsSection } from "./columns.js";
import { element, render } from "./dom.js";
import { erasedNotice, erasureOf } from "./erased.js";
import { onBoard, selectCards } from "./feed.js";
import { plural, withCode } from "./format.js";
import { shortcuts } from "./keys.js";
import { lifeSection, readCycles } from "./life.js";
import { needsSection } from "./needs.js";
import { local, read } from "./node.js";
import { followResult, resultSection, seriousCount } from "./result.js";
import { CLUSTER, projectHref, taskHref } from "./routes.js";
import { agentsSection, queueSection } from "./sidebar.js";
import { badge, button, command, empty, notice } from "./ui.js";

const CARDS = matchMedia("(max-width: 40rem)").matches ? 3 : 8; // of each column, at first
const CARDS_OF_ONE_COLUMN = 48;

export function mount(place, { project, query }) {
  let board = null;
  let result = null;
  let erasure = null;
  let hasCouncilTasks = false;
  let cycles = []; // that a council on the board has ended
  let cyclesReadAt = null; // the number of the cycle in which they were read
  let limits = {}; // of the columns in which somebody asked for more
  const unfolded = new Set(); // the names of the lists that are shown in full

  const select = () => {
    const { q, state, agent } = query;
    const wanted = { ...(!q && { DROPPED: 0 }), ...(state && { [state]: CARDS_OF_ONE_COLUMN }), ...limits };
    const more = Object.entries(wanted).map((pair) => pair.join(":"));
    selectCards({ q, agent, limit: state ? 0 : CARDS, more });
  };
  const showMore = (state, limit) => {
    limits[state] = limit;
    select();
  };
  const folding = (name) => ({
    isUnfolded: unfolded.has(name),
    toggle() {
      if (!unfolded.delete(name)) unfolded.add(name);
      draw();
    },
  });
  const heading = () => element("h1", { class: "visually-hidden" }, `The board of ${project}`);
  const draw = () => {
    if (erasure) return render(place, heading(), erasedNotice(erasure));
    if (hasCouncilTasks && !board.progress.total && !board.council)
      return render(place, heading(), councilNotice(project));
    const life = board.council && !query.q && lifeSection(board, cycles, folding("cycles"));
    const work = board.progress.total ? columnsSection(board, query, showMore) : !board.council && beginning(board);
    const isToldByBrief = board.all_done && board.briefs?.length > 0;
    const hasNeeds = board.needs_total > 0 || (board.progress.total > 0 && !isToldByBrief);
    const needs = hasNeeds && needsSection(board, folding("needs"), Boolean(query.q));
    const pause = board.pause && !board.needs.some((need) => need.actions.includes("resume")) && pauseNotice(board);
    const merged = result && !query.q && resultSection(result, project, folding("result"));
    const isAgentWaiting = board.needs.some((need) => need.request);
    const top = merged && board.needs_total && seriousCount(result) && !isAgentWaiting ? [merged, needs] : [needs, merged];
    const briefs = !query.q && board.briefs?.map((each) => briefSection(each, project, folding(`brief-${each.task}`)));
    const main = element("div", { class: "board-main" }, pause, briefs, life, top, work);
    const side = element("div", { class: "board-side" }, agentsSection(board, folding("agents")), queueSection(board));
    render(place, heading(), main, side);
  };

  const showErasure = (found) => {
    erasure = found;
    if (erasure && board) draw();
  };

  const showCouncil = ({ total }) => {
    hasCouncilTasks = total > 0;
    if (hasCouncilTasks && board) draw();
  };

  const followCycles = async (cycle) => {
    if (cycle === cyclesReadAt) return;
    cyclesReadAt = cycle;
    const ended = await readCycles(project).catch(() => null);
    if (cycle !== cyclesReadAt) return;
    if (!ended || (ended[0]?.Cycle ?? cycle) < cycle - 1) cyclesReadAt = null; // the next answer about the board tries again
    cycles = ended ?? cycles;
    if (board) draw();
  };

  place.classList.add("board");
  const stopListening = onBoard((news) => {
    if (news.failure && !news.failure.isOutage) render(place, heading(), unreadable(project, news.failure));
    if (!news.hasCards) return; // an answer without them was read for the view before this one
    const isNewlyEmpty = !news.board.progress.total && board?.progress.total !== 0;
    board = news.board;
    draw();
    if (board.council?.cycle > 1) followCycles(board.council.cycle);
    if (isNewlyEmpty) erasureOf(project).then(showErasure);
    if (isNewlyEmpty) read("council/tasks", { project, limit: 0, ...local() }).then(showCouncil, () => {});
  });
  const receive = (news) => {
    result = news;
    if (board) draw();
  };
  const reading = isLocal() ? followResult(receive) : null;
  const review = () => {
    const first = board?.needs.find((need) => need.actions.includes("approve"));
    if (first) location.assign(taskHref(project, first.task));
    else if (result?.tasks.length) location.assign(taskHref(project, result.tasks[0], "changes"));
  };
  const removeShortcuts = shortcuts("Board", [
    ["j", "Next task", () => moveFocus(place, 1)],
    ["k", "Previous task", () => moveFocus(place, -1)],
    ["Enter", "Open the task"],
    ["r", "Review the work that has waited longest, or else merged work", review],
  ]);
  select();
  return {
    update(route) {
      [query, limits] = [route.query, {}];
      select();
    },
    unmount() {
      board = null; // a late answer must not draw over the next view
      stopListening();
      reading?.stop();
      removeShortcuts();
      selectCards();
    },
  };
}

function moveFocus(place, step) {
  const items = [...place.querySelectorAll(".need, .result-row, .board-card")].filter(
    (item) => item.checkVisibility() && item.querySelector("a, button"),
  );
  const now = items.findIndex((item) => item.contains(document.activeElement));
  items[Math.max(0, now + step)]?.querySelector("a, button").focus();
}

function pauseNotice({ project, pause }) {
  const resume = canAct(project)
    ? button("Resume", { icon: "play", kind: "small", onclick: () => run("resume", { project, seen: pause.seen }) })
    : command("swoosh resume");
  const shown = notice("warn", withCode(pause.sentence));
  shown.append(element("span", { class: "push" }, resume));
  return element("div", { key: "pause" }, shown);
}

function beginning({ project, agents_total: agents, queue }) {
  const step = (title, text, ...rest) =>
    element(
      "li",
      {},
      element("h3", {}, title),
      element("p", { class: "muted" }, text),
      element("div", { class: "row" }, rest),
    );
  const add =
    canAct(project) &&
    button("Add the first task", {
      icon: "plus",
      kind: "primary",
      shortcut: "c",
      onclick: () => run("add", { project }),
    });
  return element(
    "section",
    { key: "beginning", class: "card board-beginning" },
    element("h2", {}, "There is no task yet"),
    element(
      "ol",
      { class: "plain" },
      step(
        "Say what should be done",
        "A title is enough. For something larger, name a goal, and an agent proposes the tasks.",
        add,
        canAct(project) && button("Plan a goal", { icon: "graph", onclick: () => run("goal", { project }) }),
        command('swoosh task add "Say what should be done"'),
      ),
      step(
        "Let agents work",
        "Each takes a task and works on it in a workspace of its own.",
        agents ? badge(`${plural(agents, "agent")} ready`, "good", "check") : command("swoosh up --agent claude"),
      ),
      queue.at_forge
        ? step("Review at your forge", "Questions appear here and on the issue. Finished work becomes a pull request.")
        : step(
            "Review and take the work",
            "Questions and finished work appear here. What you approve is checked and merged.",
            command("swoosh take"),
          ),
    ),
  );
}

function councilNotice(project) {
  const link = button("Show the council's tasks", { kind: "primary", href: projectHref(project, "statechart") });
  return empty("graph", "This project's tasks are in its council's plan", link);
}

function unreadable(project, failure) {
  const ways = element(
    "div",
    { class: "row" },
    button("Clear the filters", { href: projectHref(project) }),
    button("All projects", { href: CLUSTER }),
  );
  return empty("search", "This board cannot be shown", failure.message, ways);
}
