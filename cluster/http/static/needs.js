// "Needs you": what waits for a person, each with its action beside it. A read-only page shows the command instead.

import { run } from "./actions.js";
import { canAct, isLocal } from "./api.js";
import { element } from "./dom.js";
import { ago, count, withCode } from "./format.js";
import { answerForm, requestForm } from "./forms.js";
import { taskHref } from "./routes.js";
import { badge, button, command, foldButton, icon, ignoreSecondClick, toneOf } from "./ui.js";

const SHOWN = 5; // until the list is unfolded
const BUTTONS = { retry: "Retry", budgets: "Raise budget", add: "Add a task", edit: "Edit", drop: "Drop", resume: "Resume" };

/** While somebody searches, the section is only hidden, so that an answer that they began stays. */
export function needsSection({ project, needs, needs_total: total, all_done: allDone }, folding, isHidden) {
  const attributes = { key: "needs", id: "needs", class: "card", "aria-labelledby": "needs-title", hidden: isHidden };
  if (!total) {
    const [title, text] = allDone
      ? [allDone.title, allDone.sentence]
      : ["Nothing needs you", "Questions and work to review appear here."];
    const head = [
      icon("check-circle", "good"),
      element("h2", { id: "needs-title" }, title),
      element("p", { class: "muted" }, text),
      allDone && !isLocal() && element("span", { class: "push" }, command("swoosh report")),
    ];
    return element("section", attributes, element("div", { class: "row needs-none" }, head));
  }
  const shown = folding.isUnfolded ? needs : mostUrgent(needs);
  const rest =
    folding.isUnfolded && total > needs.length && `${count(total - needs.length)} more appear when these are done.`;
  const readOnly = element(
    "p",
    { class: "push muted small" },
    element("code", {}, "swoosh open"),
    " opens the page with actions",
  );
  return element(
    "section",
    attributes,
    element(
      "div",
      { class: "card-head" },
      element("h2", { id: "needs-title" }, "Needs you"),
      element("span", { class: "bar-needs" }, count(total)),
      !isLocal() && readOnly,
    ),
    element(
      "ol",
      { class: "plain", onclick: ignoreSecondClick, toneOf },
      shown.map((need) => needItem(need, project)),
    ),
    (folding.isUnfolded || shown.length < total) &&
      element("div", { class: "row list-end muted small" }, foldButton(folding, total - shown.length), rest),
  );
}

/** The first needs. Those of the whole project hold up every task, so they are never folded away, and neither is the one
 * in which somebody is typing. */
function mostUrgent(needs) {
  const room = SHOWN - needs.filter((need) => !need.task).length;
  const inUse = document.activeElement.closest(".need")?.dataset.key;
  return needs.filter((need, number) => number < Math.max(room, 2) || !need.task || need.key === inUse);
}

function needItem(need, project) {
  const tone = toneOf(need.tone);
  const title = need.task ? element("a", { href: taskHref(project, need.task) }, need.title) : need.title;
  const isQuestion = need.actions.includes("answer");
  const asked = isQuestion ? need.detail : need.request?.text; // word for word, since the user answers it
  const output = need.request?.detail || (!isQuestion && need.detail);
  return element(
    "li",
    { key: need.key, class: `need tone-${tone}` },
    element("span", { class: "need-icon" }, icon(need.icon)),
    element(
      "div",
      { class: "need-text" },
      element(
        "div",
        { class: "need-title" },
        element("h3", {}, title),
        badge(need.label, tone),
        need.since_ms && ago(need.since_ms),
      ),
      asked
        ? element("p", { class: "need-question" }, asked)
        : element("p", { class: "muted" }, withCode(need.sentence)),
    ),
    element(
      "div",
      { class: "row need-actions" },
      canAct(project) && need.actions.length ? buttons(need, project) : need.command && command(need.command),
    ),
    output &&
      element(
        "pre",
        { class: "output", tabindex: 0, role: "group", "aria-label": `Details of ${need.title}` },
        element("span", {}, output),
      ),
    canAct(project) && form(need, project),
  );
}

function buttons({ task, actions, request }, project) {
  if (actions.includes("answer") || request) return null; // the form below is the action
  if (actions.includes("approve")) return button("Review", { href: taskHref(project, task), kind: "small" });
  const offer = (name) =>
    button(BUTTONS[name], {
      key: name,
      kind: name === actions[0] ? "small" : "small quiet",
      onclick: () => run(name, { project, task }),
    });
  return actions.filter((name) => name in BUTTONS).map(offer);
}

function form(need, project) {
  const made = need.request
    ? requestForm({ project, task: need.task, request: need.request })
    : need.actions.includes("answer") && answerForm({ project, task: need.task });
  return made && element("div", { key: "form", keep: true, class: "need-form" }, made);
}
