// The page of one task: its header, what it needs from the user, and tabs for the rest.
//
// Everything follows the log, except the submission. Once the user may have begun to review one, it stays on the screen
// until they load the next, and a verdict names the one on the screen.

import { run } from "./actions.js";
import { canAct, get, isLocal, live } from "./api.js";
import { mount as mountDiff } from "./diff.js";
import { element, render } from "./dom.js";
import { ago, shortCommit, withCode } from "./format.js";
import { shortcuts } from "./keys.js";
import { markdown } from "./markdown.js";
import { local } from "./node.js";
import { findingIcon, findingText } from "./result.js";
import { projectHref, taskHref } from "./routes.js";
import { attempts } from "./task-attempts.js";
import { checks, receipt, verdicts } from "./task-history.js";
import { overview } from "./task-overview.js";
import { Slots, card, cardBody, written } from "./task-parts.js";
import { Plan } from "./task-plan.js";
import { questionCards } from "./task-question.js";
import { Review } from "./task-review.js";
import { button, command, empty, icon, notice, statusBadge } from "./ui.js";

const BUTTONS = {
  retry: ["Retry", "retry"],
  message: ["Message", "comment"],
  edit: ["Edit", "edit"],
  stop: ["Stop", "stop"],
  drop: ["Drop", "trash"],
};
const TABS = {
  overview: { title: "Overview", draw: overview },
  plan: { title: "Plan", draw: (page) => page.plan.draw(), applies: hasPlan },
  changes: { title: "Changes", draw: changes, applies: (view) => !hasPlan(view) },
  attempts: { title: "Attempts", draw: attempts, count: countAttempts },
  verdicts: { title: "Verdicts", draw: verdicts, count: (view) => view.verdicts.length },
  checks: { title: "Checks", draw: checks, count: (view) => view.checks.length, applies: (view) => !hasPlan(view) },
  receipt: { title: "Receipt", draw: receipt, applies: (view) => view.card.state === "MERGED" },
};

export function mount(root, route) {
  return new TaskPage(root, route);
}

/** The state of the page. Each section is a function that gets it, and returns elements. */
class TaskPage {
  view = null;
  /** The submission on the screen. `view.submission` may be a newer one. */
  submission = null;
  slots = new Slots();
  #hasShownReview = false;
  #firstTab = null;
  #unfolded = new Map();

  constructor(root, route) {
    Object.assign(this, { root, route, project: route.project, task: route.task });
    this.canAct = canAct(route.project);
    this.isLocal = isLocal();
    this.plan = new Plan(this);
    this.review = new Review(this);
    this.removeShortcuts = shortcuts("Task", this.#shortcuts());
    root.classList.add("task-page");
    render(root, element("h1", { class: "visually-hidden", tabindex: -1 }, this.task));
    const read = () => get("view/task", { project: this.project, task: this.task, ...local() });
    this.reading = live(read, (view) => this.#receive(view), { fail: (failure) => this.#fail(failure) });
  }

  update(route) {
    this.route = route;
    this.draw();
  }

  unmount() {
    this.reading.stop();
    this.removeShortcuts();
    this.plan.unmount();
    this.review.unmount();
    this.slots.unmount();
  }

  get tabs() {
    return Object.keys(TABS).filter((name) => TABS[name].applies?.(this.view) ?? true);
  }

  get tab() {
    return this.tabs.includes(this.route.tab) ? this.route.tab : this.#firstTab;
  }

  /** Whether a newer submission has arrived than the one on the screen. */
  get isStale() {
    return this.view.submission !== null && this.view.submission.reviewed !== this.submission?.reviewed;
  }

  can(action) {
    return this.canAct && this.view !== null && this.view.actions.includes(action);
  }

  href(tab) {
    return taskHref(this.project, this.task, tab);
  }

  loadNewSubmission() {
    if (this.view) this.#takeSubmission();
    this.draw();
  }

  /** Whether a part that folds is open. It opens by itself only when it is first shown, and only the user closes it. */
  isUnfolded(key, atFirst) {
    if (!this.#unfolded.has(key)) this.#unfolded.set(key, atFirst);
    return this.#unfolded.get(key);
  }

  /** The button in the heading of such a part. */
  foldButton(key, ...label) {
    const isOpen = this.#unfolded.get(key);
    const onclick = () => {
      this.#unfolded.set(key, !isOpen);
      this.draw();
    };
    const attributes = { type: "button", class: "task-fold", "aria-expanded": isOpen, onclick };
    return element("h2", {}, element("button", attributes, icon(isOpen ? "chevron-down" : "chevron-right"), label));
  }

  act(action) {
    if (!this.can(action)) return;
    if (action !== "message") return run(action, { project: this.project, task: this.task, seen: this.view.seen });
    history.pushState(null, "", this.href("attempts")); // at once, so that the next key goes into the field
    this.update({ ...this.route, tab: "attempts" });
    this.root.querySelector(".task-messages textarea").focus();
  }

  draw() {
    if (!this.view) return;
    const content = element("div", { class: "stack task-content", key: this.tab }, TABS[this.tab].draw(this));
    render(
      this.root,
      header(this),
      element("div", { class: "stack task-alerts" }, alerts(this)),
      tabBar(this),
      content,
      this.review.bar(),
    );
    this.slots.settle(this.root);
  }

  #receive(view) {
    const isBeingRead = this.view !== null && (this.#hasShownReview || this.tab === "changes");
    this.view = view;
    if (!isBeingRead || !this.isStale) this.#takeSubmission();
    this.#hasShownReview ||= view.card.state === "DONE";
    this.#firstTab ??= firstTab(view);
    this.draw();
  }

  #takeSubmission() {
    const { submission, note_body, goal, seen } = this.view;
    const plan = { proposal: goal?.proposal, criteria: goal?.proposed_criteria };
    this.submission = submission && { ...submission, note_body, seen, ...plan };
  }

  #fail(failure) {
    if (failure.isOutage || this.view) return;
    const back = button("Go to the board", { href: projectHref(this.project) });
    const heading = element("h1", { class: "visually-hidden", tabindex: -1 }, this.task);
    render(this.root, heading, empty("search", "This task cannot be shown", failure.message, back));
  }

  #shortcuts() {
    const show = (wanted) => () => {
      const name = this.view && wanted === "changes" && hasPlan(this.view) ? "plan" : wanted; // it has that place
      if (this.view && this.tabs.includes(name)) location.assign(this.href(name));
    };
    const tabs = Object.entries(TABS)
      .filter(([name]) => name !== "plan")
      .map(([name, { title }], index) => [String(index + 1), title, show(name)]);
    const actions = [
      ["m", "Send the agent a message", () => this.act("message")],
      ["e", "Edit the task", () => this.act("edit")],
    ];
    return this.canAct ? [...tabs, ...actions] : tabs;
  }
}

/** Whether the result of the task is a plan. A program that knows no goals may have submitted a commit instead. */
function hasPlan({ goal, submission }) {
  return goal !== null && !submission?.commit;
}

/** The tab that a task's state calls for, if the address names none. */
function firstTab(view) {
  const { submission } = view;
  const { state } = view.card;
  if (hasPlan(view) && ["DONE", "ACCEPTED"].includes(state)) return "plan";
  if (state === "DONE" && submission.commit && isLocal()) return "changes";
  return state === "CLAIMED" && isLocal() ? "attempts" : "overview";
}

function header(page) {
  const { card: task, cause, actions, need } = page.view;
  const action = (name) => {
    const [label, iconName] = BUTTONS[name];
    return button(label, {
      key: name,
      icon: iconName,
      kind: name === need?.actions[0] ? "primary" : "",
      onclick: () => page.act(name),
    });
  };
  const isAsking = page.view.question || page.view.request; // the question has a card of its own
  return element(
    "header",
    { class: "task-header" },
    element("h1", { tabindex: -1 }, task.title),
    page.canAct &&
      element(
        "div",
        { class: "row task-actions" },
        Object.keys(BUTTONS)
          .filter((name) => actions.includes(name))
          .map(action),
      ),
    element(
      "div",
      { class: "row task-status" },
      statusBadge(task.status),
      task.badges.map((each) => statusBadge(each)),
      element("span", { class: "task-fact mono" }, task.id),
      task.agent && element("span", { class: "task-fact" }, icon("agent"), task.agent),
      element("span", { class: "task-fact" }, icon("clock"), ago(task.since_ms)),
      task.used && element("span", { class: "task-fact" }, icon("coin"), task.used.text),
    ),
    cause && !isAsking && !isHeld(page) && element("p", { class: "task-cause" }, withCode(cause)),
  );
}

function isHeld({ view, submission }) {
  return view.card.state === "DONE" && submission?.holds.length > 0 && !submission.proposal;
}

/** What the user must see on every tab. */
function alerts(page) {
  const { view, submission } = page;
  const isSubmitted = ["DONE", "ACCEPTED", "MERGED"].includes(view.card.state);
  return [
    questionCards(page),
    isHeld(page) && pointedOut("Only a person can approve this.", submission.holds),
    isHeld(page) && submission.unpushed && pointedOut("Not pushed.", [submission.unpushed]),
    isSubmitted && submission && findings(submission.findings),
    !page.canAct && readOnly(view),
  ];
}

function findings(found) {
  const item = (each) => element("li", {}, findingIcon(each), element("p", {}, findingText(each)));
  return found.length > 0 && element("ul", { class: "card task-findings", "aria-label": "Findings" }, found.map(item));
}

function pointedOut(title, lines) {
  const list =
    lines.length > 1
      ? element(
          "ul",
          {},
          lines.map((line) => element("li", {}, withCode(line))),
        )
      : lines.map(withCode);
  return lines.length > 0 && notice("warn", element("strong", {}, `${title} `), list);
}

function readOnly(view) {
  if (isLocal()) return notice("neutral", "Your key may only read this project. Actions need the role operator.");
  const where = [
    "This page is read-only. For the diff, the transcripts and the actions, run ",
    element("code", {}, "swoosh open"),
    " in the repository.",
  ];
  return notice(
    "neutral",
    element("p", {}, where),
    view.need?.command && element("p", {}, "In a terminal: ", element("code", {}, view.need.command)),
  );
}

/** The tab also lists the reviews, which are not attempts. */
function countAttempts(view) {
  return view.attempts.filter((each) => each.role !== "review").length;
}

function tabBar(page) {
  const tab = (name) => {
    const { title, count } = TABS[name];
    const number = count?.(page.view);
    return element(
      "a",
      { key: name, href: page.href(name), "aria-current": name === page.tab ? "page" : null },
      title,
      number > 0 && element("span", { class: "count" }, number),
    );
  };
  return element("nav", { class: "tabs", "aria-label": "Parts of the task" }, page.tabs.map(tab));
}

function changes(page) {
  const { project, task, submission, view } = page;
  const note =
    submission?.note &&
    element(
      "div",
      { class: "task-note", key: "note" },
      icon("agent"),
      element("div", { tabindex: 0 }, markdown(submission.note_body, 2)),
    );
  if (submission?.unchanged)
    return [note, card("No change", cardBody("The agent says that this task needs no change."))];
  if (submission && !submission.commit)
    return [
      note,
      card(
        "Result",
        cardBody(
          element("p", { class: "muted" }, "This work is not in a repository. The agent says where it is:"),
          written(submission.evidence),
        ),
      ),
    ];
  if (!page.isLocal) {
    if (!submission) return empty("diff", "No changes yet", "No agent has submitted work for this task.");
    return [
      note,
      empty(
        "diff",
        `Commit ${shortCommit(submission.commit)}`,
        "Nodes do not have the repository. To see the changes, run this in a clone:",
        command(submission.command),
      ),
    ];
  }
  const canComment = page.canAct && view.card.state === "DONE" && !page.isStale;
  return [note, page.slots.slot("diff", mountDiff, { project, task, commit: submission?.commit ?? "", canComment })];
}
