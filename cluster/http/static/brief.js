// How far a council's brief is met: the answer first, and then each criterion with its evidence and its tasks.

import { markUnmet } from "./actions.js";
import { canAct } from "./api.js";
import { element } from "./dom.js";
import { withCode } from "./format.js";
import { taskHref } from "./routes.js";
import { card, cardBody, written } from "./task-parts.js";
import { badge, button, foldButton, notice } from "./ui.js";

const CRITERIA_SHOWN = 6; // until the list is unfolded
const UNQUOTED = "Passages of the brief that no criterion quotes";
const VERDICTS = { met: ["Met", "good"], unmet: ["Unmet", "bad"], cannot_tell: ["Cannot tell", "warn"] };

/** Without `folding`, it shows all criteria. Until there is a verdict, the brief's title is the heading. */
export function briefSection({ task, title, headline, notes, commit, criteria, ...more }, project, folding = null) {
  const sorted = criteria.toSorted((a, b) => (a.verdict === "met") - (b.verdict === "met"));
  const rest = folding ? sorted.length - CRITERIA_SHOWN : 0;
  const shown = rest > 0 && !folding.isUnfolded ? sorted.slice(0, CRITERIA_SHOWN) : sorted;
  const link = (name) => element("a", { class: "life-work", href: taskHref(project, name) }, name);
  const overrule = (each) =>
    canAct(project) && button("Mark as not met", { kind: "small", onclick: () => markUnmet({ project, task, seen: more.seen }, each) });
  const body = cardBody(
    element("p", { class: "muted small" }, notes.join(" "), !commit && ` ${headline}.`),
    criteriaList(shown, link, overrule),
    rest > 0 && element("div", {}, foldButton(folding, rest)),
    quotations(UNQUOTED, more.unquoted, !folding),
    quotations("What the verifier says", more.verifier_notes, !folding),
    quotations("What the verifier was denied", more.denied, !folding),
  );
  const extra = element("a", { class: "small brief-title", href: taskHref(project, task) }, commit ? title : "Brief and plan");
  return card(commit ? headline : title, body, { key: `brief-${task}`, extra });
}

/** What a person accepts together with the tasks of a brief's plan. */
export function proposedCriteria({ revision, brief, criteria, notes, unquoted }) {
  const uncovered = quotations(UNQUOTED, unquoted, true);
  const name = (task) => element("span", { class: "life-work" }, task);
  return [
    notes.map((note) => notice("warn", note)),
    brief && card(`Revision ${revision} of the brief`, cardBody(written(brief))),
    criteria.length > 0 &&
      card(`Criteria for revision ${revision} of the brief`, cardBody(criteriaList(criteria, name), uncovered)),
  ];
}

function quotations(heading, texts, open) {
  if (!texts?.length) return null;
  const list = element("ul", {}, texts.map((text) => element("li", {}, withCode(text))));
  const summary = element("summary", {}, `${heading} (${texts.length})`);
  return element("details", { key: heading, class: "small brief-quotations", open }, summary, list);
}

function criteriaList(criteria, drawTask, drawAction) {
  const item = ({ id, text, quote, tasks, verdict, evidence, basis, basis_label, source }) =>
    element(
      "li",
      { key: id },
      verdict && badge(...VERDICTS[verdict]),
      basis && badge(basis_label, basis === "nothing" ? "warn" : undefined),
      element("span", {}, withCode(text)),
      tasks.map(drawTask),
      verdict && verdict !== "unmet" && drawAction?.({ id, text }),
      element(
        "p",
        { class: "muted small" },
        source && !evidence.includes(source) && [element("code", {}, source), ": "],
        withCode(evidence ?? `“${quote}”`),
      ),
    );
  return criteria.length > 0 && element("ul", { class: "plain brief-criteria" }, criteria.map(item));
}
