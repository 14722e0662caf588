// How far a council's brief is met: the answer first, and then each criterion with its evidence and its tasks.

import { element } from "./dom.js";
import { withCode } from "./format.js";
import { taskHref } from "./routes.js";
import { card, cardBody, written } from "./task-parts.js";
import { badge, foldButton, notice } from "./ui.js";

const CRITERIA_SHOWN = 6; // until the list is unfolded
const VERDICTS = { met: ["Met", "good"], unmet: ["Unmet", "bad"], cannot_tell: ["Cannot tell", "warn"] };

/** Without `folding`, it shows all criteria. Until there is a verdict, the brief's title is the heading. */
export function briefSection({ task, title, headline, notes, commit, criteria }, project, folding = null) {
  const sorted = criteria.toSorted((a, b) => (a.verdict === "met") - (b.verdict === "met"));
  const rest = folding ? sorted.length - CRITERIA_SHOWN : 0;
  const shown = rest > 0 && !folding.isUnfolded ? sorted.slice(0, CRITERIA_SHOWN) : sorted;
  const link = (name) => element("a", { class: "life-work", href: taskHref(project, name) }, name);
  const body = cardBody(
    element("p", { class: "muted small" }, notes.join(" "), !commit && ` ${headline}.`),
    criteriaList(shown, link),
    rest > 0 && element("div", {}, foldButton(folding, rest)),
  );
  const extra = element("a", { class: "small brief-title", href: taskHref(project, task) }, commit ? title : "Brief and plan");
  return card(commit ? headline : title, body, { key: `brief-${task}`, extra });
}

/** What a person accepts together with the tasks of a brief's plan. */
export function proposedCriteria({ revision, brief, criteria, notes }) {
  const name = (task) => element("span", { class: "life-work" }, task);
  return [
    notes.map((note) => notice("warn", note)),
    brief && card(`Revision ${revision} of the brief`, cardBody(written(brief))),
    criteria.length > 0 && card(`Criteria for revision ${revision} of the brief`, cardBody(criteriaList(criteria, name))),
  ];
}

function criteriaList(criteria, drawTask) {
  const item = ({ id, text, quote, tasks, verdict, evidence }) =>
    element(
      "li",
      { key: id },
      verdict && badge(...VERDICTS[verdict]),
      element("span", {}, withCode(text)),
      tasks.map(drawTask),
      element("p", { class: "muted small" }, withCode(evidence ?? `“${quote}”`)),
    );
  return criteria.length > 0 && element("ul", { class: "plain brief-criteria" }, criteria.map(item));
}
