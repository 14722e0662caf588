// Rows of the lists that several parts of the page share: accepted and refused steps.

import { breakable, element, find, render } from "./dom.js";
import { brief, stepTime, time } from "./format.js";
import { nameOf } from "./names.js";
import { historyHref } from "./routes.js";

export function acceptedItem(record) {
  const who = nameOf(record.on_behalf_of || record.signer);
  const href = historyHref(record.project, { step: record.seq });
  return element(
    "li",
    { key: `${record.project} ${record.seq}` },
    element("strong", {}, element("a", { href }, breakable(record.transition_name))),
    element("span", {}, `${record.project}, by ${who}, step ${record.seq}`),
    stepTime(record.timestamp),
  );
}

/** A refusal: what was refused, to whom and why. */
export function refusedItem(refusal) {
  const who = refusal.signer ? `, by ${nameOf(refusal.signer)}` : "";
  const by = refusal.failing_guard ?? refusal.code;
  const why = `${refusal.project}${who}. ${by}: ${brief(refusal.reasons.join("; "))}`;
  return row(refusal.transition || refusal.code, why, time(refusal.at / 1000));
}

export function row(title, text, aside = "", tone = null) {
  return element("li", {}, element("strong", {}, ...breakable(title)), element("span", { class: tone }, text), aside);
}

/** Fills the list of a section, and tells if there is nothing to list. */
export function fill(section, items) {
  render(find(`${section} ol`), items);
  const nothing = find(`${section} .nothing`);
  if (nothing) nothing.hidden = items.length > 0;
}
