// The parts of the history view that explain steps: a Decision Record, and the fields that steps have changed.

import { Failed } from "./api.js";
import { breakable, element } from "./dom.js";
import { count, plural, stepTime } from "./format.js";
import { nameOf, withNames } from "./names.js";
import { local, REPLAY_PATIENCE_MS, read } from "./node.js";
import { goTo, historyHref, projectHref } from "./routes.js";
import { parseNumber, readStep } from "./step-search.js";
import { button, field, notice } from "./ui.js";

const CHANGES_READ = 1_000;

export async function showRecord(source, query, draw) {
  const { project, first, last, signal } = source;
  const record = await readStep(source, parseNumber(query, "step"));
  const { seq } = record;
  const { records } = await read("decisions", { project, from: seq, limit: 1, ...local() }, { signal });
  const href = (step) => historyHref(project, { ...query, step });
  const page = (changes) => [
    element(
      "nav",
      { class: "row", "aria-label": "Steps" },
      button("All steps", { key: "all", href: href(null) }),
      seq > first && button("Previous step", { key: "previous", href: href(seq - 1) }),
      seq < last && button("Next step", { key: "next", href: href(seq + 1) }),
      project !== "@cluster" &&
        button("State after this step", { key: "state", href: projectHref(project, "statechart", { step: seq }) }),
    ),
    card("record", [`Step ${seq}: `, breakable(record.transition_name)], recordFacts(record, records[0])),
    card("step-changes", "What it has changed", changes),
    comparisonForm(source, query, seq - 1, seq),
  ];
  await showChanges(source, query, record, record, (changes) => draw(page(changes)));
}

/** Shows what the steps after the earlier one have changed, up to the later one. Step 0 is the time before the first. */
export async function showComparison(source, query, draw) {
  const [earlier, later] = ["compare", "step"].map((name) => parseNumber(query, name)).sort((one, other) => one - other);
  if (earlier === later) return showRecord(source, { ...query, compare: null }, draw);
  const [oldest, newest] = await Promise.all([readStep(source, earlier + 1), readStep(source, later)]);
  const ends = () =>
    facts({
      "First step": [`${oldest.seq}. ${oldest.transition_name}, `, stepTime(oldest.timestamp)],
      "Last step": [`${newest.seq}. ${newest.transition_name}, `, stepTime(newest.timestamp)],
      "State before": code(oldest.state_pre_hash),
      "State after": code(newest.state_post_hash),
    });
  const all = historyHref(source.project, { ...query, step: null, compare: null });
  const page = (changes) => [
    element("nav", { class: "row", "aria-label": "Steps" }, button("All steps", { key: "all", href: all })),
    card("step-changes", `What has changed after step ${earlier}, up to step ${later}`, ends(), changes),
    comparisonForm(source, query, earlier, later),
  ];
  await showChanges(source, query, oldest, newest, (changes) => draw(page(changes)));
}

function card(id, title, ...body) {
  const attributes = { key: id, id, class: "card card-body stack", "aria-labelledby": `${id}-title` };
  return element("section", attributes, element("h2", { id: `${id}-title` }, title), body);
}

function facts(values) {
  const given = Object.entries(values).filter(([, value]) => value);
  const pair = ([name, value]) => [element("dt", {}, name), element("dd", {}, value)];
  return element("dl", { class: "record-facts" }, given.map(pair));
}

function code(text) {
  return text && element("code", {}, text);
}

function lines(items) {
  return items.length ? element("ul", { class: "plain" }, items.map((item) => element("li", {}, item))) : "None";
}

function recordFacts(record, decision) {
  const key = (principal) => principal && [nameOf(principal), " ", code(principal)];
  const input = ([name, value]) => `${name}: ${withNames(String(value))}`;
  const guard = ([name, { ok, reasons }]) => [
    element("strong", {}, `${name} ${ok ? "holds" : "refuses"}`),
    [reasons].flat().map((reason) => element("p", {}, withNames(reason))),
  ];
  const logged = Object.entries(record.logged_inputs ?? {});
  return facts({
    Signer: key(decision.signer),
    "On behalf of": key(decision.on_behalf_of),
    Time: stepTime(record.timestamp),
    Inputs: [logged.length > 0 && lines(logged.map(input)), "The hash of all inputs is ", code(decision.inputs_hash)],
    Guards: lines(Object.entries(decision.guards).map(guard)),
    Evidence: lines([decision.evidence].flat().map(code)),
    Window: decision.window_id || "None",
    "Log index": `${decision.index}, in term ${decision.term}`,
    "State before": code(decision.state_pre_hash),
    "State after": code(decision.state_post_hash),
    "Decision Record": code(decision.dr_id),
    Redacted: decision.redactions.join(", "),
  });
}

function comparisonForm({ project, first, last }, query, earlier, later) {
  const submit = (event) => {
    event.preventDefault();
    goTo(historyHref(project, { ...query, ...Object.fromEntries(new FormData(event.currentTarget)) }));
  };
  const number = (name, value, min) => element("input", { name, value, type: "number", min, max: last, required: true });
  return element(
    "form",
    { key: `${earlier} ${later}`, keep: true, "aria-label": "Compare two steps", onsubmit: submit },
    field("Compare step", number("compare", earlier, first - 1)),
    field("with step", number("step", later, first)),
    button("Compare", { type: "submit" }),
  );
}

// --- changed fields --------------------------------------------------------------------------------------------------

/** The node computes changes anew, which takes a while and may fail. The record is shown in any case. */
async function showChanges({ project, signal }, query, oldest, newest, draw) {
  const fields = new Map();
  const status = (text) => element("p", { role: "status" }, text);
  draw(status("Computing…"));
  try {
    for (let from = oldest.index - 1; from !== null; ) {
      const asked = { project, from, to: newest.index, limit: CHANGES_READ, ...local() };
      const { changes: steps, next } = await read("changes", asked, { signal, patience: REPLAY_PATIENCE_MS });
      for (const step of steps.filter(({ seq }) => seq >= oldest.seq && seq <= newest.seq)) addChanges(fields, step);
      from = next;
      if (from !== null) draw(status(`Computing: at step ${count(steps.at(-1).seq)} of ${count(newest.seq)}…`));
    }
  } catch (failure) {
    if (!(failure instanceof Failed) || failure.isForbidden) throw failure;
    const again = failure.isOutage && button("Try again", { kind: "small", onclick: () => goTo(location.hash) });
    return draw([status("The changes cannot be shown."), notice("bad", failure.message, " ", again)]);
  }
  const changed = [...fields.values()].filter(({ before, after }) => before !== after);
  changed.sort((one, other) => (one.path < other.path ? -1 : 1));
  const href = oldest === newest ? null : (step) => historyHref(project, { ...query, compare: null, step });
  draw([
    status(`${plural(changed.length, "field")} changed.`),
    element("ol", { class: "entries plain" }, changed.map((change) => changeItem(change, href))),
  ]);
}

/** Keeps each field's value before the first step and after the last, as `swoosh diff` does. */
function addChanges(fields, step) {
  for (const { path, before, after } of step.changes) {
    const first = fields.get(path)?.before ?? JSON.stringify(before);
    fields.set(path, { path, before: first, after: JSON.stringify(after), step });
  }
}

function changeItem({ path, before, after, step }, href) {
  const by = href && [
    element("a", { href: href(step.seq) }, `${step.seq}. ${step.transition}`),
    `, by ${nameOf(step.on_behalf_of || step.signer)}`,
  ];
  const values = facts({ Before: valueText(before), After: valueText(after), "Last change": by });
  return element("li", { key: path }, element("strong", {}, path), values);
}

function valueText(json) {
  const value = JSON.parse(json);
  if (value === null || value === "") return element("em", { class: "muted" }, value === null ? "missing" : "empty");
  return code(withNames(typeof value === "string" ? value : json));
}
