// The first tab of a task: what it asks for, what has been said about it, and its figures and dependencies.

import { PRIORITIES, run } from "./actions.js";
import { element } from "./dom.js";
import { count, duration, shortCommit, tokens } from "./format.js";
import { send } from "./forms.js";
import { markdown, outsideLink } from "./markdown.js";
import { projectHref } from "./routes.js";
import { budgetUse, card, cardBody, facts, output, partOfTokens, taskLink, written } from "./task-parts.js";
import { button, dialog, notice } from "./ui.js";

export function overview(page) {
  const main = [lastFailure(page), description(page.view), acceptance(page), submitted(page)];
  main.push(reviewed(page.view), runs(page), answers(page.view));
  const side = [details(page), usage(page), dependencies(page)];
  return element(
    "div",
    { class: "task-columns" },
    element("div", { class: "stack" }, main),
    element("div", { class: "stack" }, side),
  );
}

function description({ body, outside }) {
  const warning =
    outside && notice("warn", "An outside contributor may have written this text. Read it before you trust the work.");
  return card(
    "Description",
    cardBody(
      warning,
      body.length > 0 ? markdown(body) : element("p", { class: "muted" }, "This task has only its title."),
    ),
  );
}

/** Why the latest attempt of a stuck task failed, unless the header says all of it. */
function lastFailure(page) {
  const last = page.view.attempts.at(-1);
  if (
    page.view.card.state !== "STUCK" ||
    last?.outcome !== "failed" ||
    !last.reason ||
    page.view.cause?.includes(last.reason)
  )
    return null;
  const extra = button("Show the attempt", { kind: "quiet small", href: page.href("attempts") });
  return card(`${last.title} failed`, cardBody(written(last.reason)), { extra });
}

function submitted(page) {
  const { submission } = page;
  if (!submission?.note) return null;
  const tab = page.tabs.includes("plan") ? "plan" : "changes";
  return card("What the agent says", cardBody(markdown(submission.note_body)), {
    extra: button(`Show the ${tab}`, { kind: "quiet small", href: page.href(tab) }),
  });
}

function reviewed({ verdicts }) {
  const reasons = verdicts.filter((each) => each.current && each.reason).map((each) => written(each.reason));
  return reasons.length > 0 && card("What the reviewers say", cardBody(reasons));
}

/** A command that a planner has proposed is run only once the user has accepted it. */
function acceptance(page) {
  const { acceptance: given, proposed_acceptance: proposed } = page.view;
  if (!proposed) return given && card("Acceptance command", cardBody(output(given)));
  const onSubmit = () => send("edit", { task: page.task, acceptance: proposed });
  const onclick = () => dialog({ title: "Let SWOOSH run this command?", body: output(proposed), submit: "Accept", onSubmit });
  const why = element("p", { class: "muted" }, "The planning agent has proposed this. It is not run unless you accept it.");
  const extra = page.can("edit") && button("Accept the command", { kind: "small", onclick });
  return card("Proposed acceptance command", cardBody(why, output(proposed)), { extra });
}

function runs({ submission }) {
  const lines = (submission?.runs ?? []).map((line) => element("li", {}, line));
  return lines.length > 0 && card("Tested before the review", element("ul", { class: "task-findings" }, lines));
}

function answers(view) {
  const pair = ({ question, answer }) =>
    element("li", { class: "stack task-answer" }, element("blockquote", {}, written(question)), written(answer));
  return (
    view.answers.length > 0 &&
    card("Questions and answers", element("ul", { class: "plain task-list" }, view.answers.map(pair)))
  );
}

function details({ view, submission, project }) {
  const mono = (text) => text && element("span", { class: "mono" }, text);
  const isInReview = view.card.state === "DONE" && submission !== null && !view.goal;
  const rows = [
    ["Goal", view.part_of && taskLink(project, view.part_of)],
    ["Plan file", mono(view.plan_file)],
    ["Phase", view.phase],
    ["Added by", view.added_by],
    ["Priority", PRIORITIES[view.priority]],
    ["Labels", view.labels.join(", ")],
    ["Expected files", mono(view.files.join(", "))],
    ["Failed attempts", `${view.failures} of ${Math.max(view.tries, view.failures)}`],
    ["Approvals", isInReview && `${submission.approvals} of ${submission.approvals_needed}`],
    ["Submission", mono(submission?.commit && shortCommit(submission.commit))],
    ["Result", !view.goal && !submission?.unchanged && submission?.evidence && outsideLink(submission.evidence, submission.evidence)],
    ["Branch", mono(submission?.branch)],
    ["Pull request", view.pull_request && pullRequest(view.pull_request)],
    ["Merged as", mono(submission?.merged && shortCommit(submission.merged))],
    ["Conflicts in", mono(view.conflicts.join(", "))],
    ["Source", view.source_url ? outsideLink(view.source_url, view.source) : view.source],
  ];
  return card("Details", cardBody(facts(rows)));
}

function pullRequest({ number, state, url }) {
  const text = `#${number} (${state})`;
  return url ? outsideLink(url, text) : text;
}

function usage({ view: { used, budget }, canAct, project }) {
  const hasTokens = used.tokens !== null;
  const rows = [
    ["Cost", used.cost_text],
    ["Tokens", used.tokens_text],
    [
      "Input",
      hasTokens && [
        partOfTokens(used, used.input_tokens),
        used.cached_tokens > 0 && ` (${tokens(used.cached_tokens)} cached)`,
      ],
    ],
    ["Output", hasTokens && partOfTokens(used, used.output_tokens)],
    ["Time", used.attempts > 0 && duration(used.duration_ms)],
    ["Budget", budget ? budgetUse(budget, "Budget of this task") : "no limit"],
  ];
  const extra = canAct && button("Change budgets", { kind: "quiet small", onclick: () => run("budgets", { project }) });
  return card(
    "Usage",
    cardBody(facts(rows), budget?.warning && element("p", { class: "small muted" }, budget.warning)),
    { extra },
  );
}

function dependencies({ view, project, task }) {
  const list = (title, links, total = links.length) =>
    links.length > 0 &&
    element(
      "div",
      { class: "task-links", key: title },
      element("h3", {}, title),
      element(
        "ul",
        { class: "plain" },
        links.map((link) => element("li", { key: link.id }, taskLink(project, link))),
      ),
      total > links.length && element("p", { class: "small muted" }, `and ${count(total - links.length)} more`),
    );
  const lists = [
    list("Depends on", view.after),
    list("Needed by", view.dependents, view.dependents_total),
    list("Fails the check together with", view.fails_with),
  ];
  const extra = button("Show the graph", { kind: "quiet small", href: projectHref(project, "graph", { task }) });
  return lists.some(Boolean) && card("Dependencies", cardBody(lists), { extra });
}
