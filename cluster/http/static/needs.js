// "Needs you": what waits for a person, each with its action beside it. A read-only page shows the command instead.

import { run } from "./actions.js";
import { announceChange, canAct, isLocal } from "./api.js";
import { element } from "./dom.js";
import { ago, count, withCode } from "./format.js";
import { answerForm, begunQuestions, questionKey, unsentAnswerNote } from "./forms.js";
import { taskHref } from "./routes.js";
import { badge, button, command, foldButton, icon, ignoreSecondClick, toneOf } from "./ui.js";

const SHOWN = 5; // until the list is unfolded
const BUTTONS = { retry: "Retry", budgets: "Raise budget", add: "Add a task", edit: "Edit", drop: "Drop", resume: "Resume" };

/** While somebody searches, the section is only hidden, so that an answer that they began stays. */
export function needsSection({ project, needs, needs_total: total, all_done: allDone }, folding, isHidden) {
  const attributes = { key: "needs", id: "needs", class: "card", "aria-labelledby": "needs-title", hidden: isHidden };
  const unsent = canAct(project) ? unsentAnswers(project, needs) : [];
  if (!total && unsent.length === 0) {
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
      unsent,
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
  return needs.filter((need, number) => number < Math.max(room, 2) || !need.task || keyOf(need) === inUse);
}

function questionOf({ task, title, seen, detail, request, actions }) {
  return (request || actions.includes("answer")) && { task, title, seen, text: request?.text ?? detail, request };
}

function keyOf(need) {
  const question = questionOf(need);
  return question ? questionKey(question) : need.key;
}

/** If a question goes away while the user writes, its entry stays with their text until they discard it. */
function unsentAnswers(project, needs) {
  const listed = new Set(needs.map(keyOf));
  const isGone = (question) => !listed.has(questionKey(question));
  const item = (question) =>
    element(
      "li",
      { key: questionKey(question), class: "need tone-neutral" },
      element("span", { class: "need-icon" }, icon("question")),
      element(
        "div",
        { class: "need-text" },
        element(
          "div",
          { class: "need-title" },
          element("h3", {}, element("a", { href: taskHref(project, question.task) }, question.title)),
          badge("Earlier question"),
        ),
        element("p", { class: "need-question" }, question.text),
      ),
      element("div", { class: "row need-actions" }, unsentAnswerNote(project, question, announceChange)),
      form(question, project),
    );
  return begunQuestions(project).filter(isGone).map(item);
}

function needItem(need, project) {
  const tone = toneOf(need.tone);
  const title = need.task ? element("a", { href: taskHref(project, need.task) }, need.title) : need.title;
  const isQuestion = need.actions.includes("answer");
  const asked = isQuestion ? need.detail : need.request?.text; // word for word, since the user answers it
  const output = need.request?.detail || (!isQuestion && need.detail);
  return element(
    "li",
    { key: keyOf(need), class: `need tone-${tone}` },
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
    canAct(project) && form(questionOf(need), project),
  );
}

function buttons({ task, seen, actions, request }, project) {
  if (actions.includes("answer") || request) return null; // the form below is the action
  if (actions.includes("approve")) return button("Review", { href: taskHref(project, task), kind: "small" });
  const offer = (name) =>
    button(BUTTONS[name], {
      key: name,
      kind: name === actions[0] ? "small" : "small quiet",
      onclick: () => run(name, { project, task, seen }),
    });
  return actions.filter((name) => name in BUTTONS).map(offer);
}

function form(question, project) {
  return question && element("div", { key: "form", keep: true, class: "need-form" }, answerForm(project, question));
}
