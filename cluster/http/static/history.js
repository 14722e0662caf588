// The history view of a project: its steps, one step's Decision Record (`step`), or what has changed between two steps
// (`compare` and `step`). The address says everything that is shown. With `changes`, it leads on to the comparison for
// its period.

import { Failed } from "./api.js";
import { breakable, element, render } from "./dom.js";
import { count, plural, stepTime, time, timeText } from "./format.js";
import { forgetNames, isKnownSigner, learnNames, nameOf, withNames } from "./names.js";
import { local, read } from "./node.js";
import { showComparison, showRecord } from "./record.js";
import { goTo, historyHref } from "./routes.js";
import { findPeriod, findSteps, parseFilter } from "./step-search.js";
import { button, field, notice } from "./ui.js";

const LAST_TIME = "9999-12-31T23:59:59"; // otherwise the year takes six digits, and swallows the hour
const TEXT_FIELDS = { transition: ["Transition", "TASK_*"], signer: ["Signer", "Name or key"], task: ["Task", "Its id"] };
const TIME_FIELDS = { since: "Since", until: "Until" };

export function mount(place, route) {
  let reading = null;
  const update = ({ project, query }) => {
    reading?.abort();
    reading = new AbortController();
    return show(place, project, query, reading.signal);
  };
  place.classList.add("history", "stack");
  update(route);
  return { update, unmount: () => reading.abort() };
}

async function show(place, project, query, signal) {
  const draw = (...parts) => {
    if (signal.aborted) return;
    const focused = document.activeElement;
    render(place, element("h1", { tabindex: -1 }, `History of ${project}`), parts);
    if (!focused.isConnected) place.firstChild.focus(); // the link that has led here is gone
  };
  try {
    if (query.step || !place.querySelector("form")) draw(element("p", { role: "status" }, "Reading…"));
    forgetNames();
    const [{ first_seq: first, seq: last }] = await Promise.all([
      read("next-steps", { project, ...local() }, { signal }),
      learnNames(),
    ]);
    const source = { project, first, last, signal };
    if (query.changes) await goToComparison(source, query);
    else if (!query.step) await showSteps(source, query, draw);
    else await (query.compare ? showComparison : showRecord)(source, query, draw);
  } catch (failure) {
    if (!(failure instanceof Failed)) throw failure;
    const again = failure.isOutage && button("Try again", { kind: "small", onclick: () => goTo(location.hash) });
    draw(element("div", { key: "failure", role: "alert" }, notice("bad", failure.message, " ", again)));
  }
}

/** The new address replaces the present one, so that Back does not lead on again. */
async function goToComparison(source, query) {
  const [low, high] = await findPeriod(source, parseFilter(query));
  const steps = low <= high && { compare: String(low - 1), step: high };
  if (!source.signal.aborted) location.replace(historyHref(source.project, { ...query, changes: null, ...steps }));
}

async function showSteps(source, query, draw) {
  const { project, first, last } = source;
  const filter = parseFilter(query);
  const href = (more) => historyHref(project, { ...query, from: null, before: null, ...more });
  const unknown = filter.signers.filter((signer) => !isKnownSigner(signer));
  const readAt = Date.now();
  const page = (found) => [
    filterForm(project, query),
    unknown.map((signer) => notice("warn", `No registered key is named ${signer}.`)),
    element(
      "section",
      { key: "steps", class: "card card-body stack", "aria-label": "Steps, the newest first" },
      element("p", { role: "status" }, describeSearch(found, last)),
      element("ol", { class: "rows plain" }, found.records.map((record) => stepItem(record, href))),
      found.isDone && pager(found, query, href),
      element(
        "p",
        { class: "muted small" },
        first > 1 && `Steps before number ${count(first)} were removed. `,
        "Read at ",
        time(readAt),
      ),
    ),
  ];
  draw(page({ records: [], searched: 0, isDone: false }));
  for await (const found of findSteps(source, filter, query)) draw(page(found));
}

function describeSearch({ records, searched, isDone }, last) {
  if (!isDone) return searched ? `Searching: ${count(searched)} steps read so far…` : "Reading…";
  return records.length ? `${plural(records.length, "step")} of ${count(last)}` : "No step matches.";
}

function stepItem(record, href) {
  const inputs = Object.entries(record.logged_inputs ?? {}).map(([name, value]) => `${name} ${value}`);
  const who = `by ${nameOf(record.on_behalf_of || record.signer)}`;
  const link = element("a", { href: href({ step: record.seq }) }, `${record.seq}. `, breakable(record.transition_name));
  return element(
    "li",
    { key: record.seq },
    element("strong", {}, link),
    element("span", {}, withNames([who, ...inputs].join(", "))),
    stepTime(record.timestamp),
  );
}

function pager({ records, low, high, older, newer }, query, href) {
  const isPeriod = (query.since || query.until) && low <= high;
  const [from, to] = isPeriod ? [low, high] : [records.at(-1)?.seq, records[0]?.seq];
  return element(
    "nav",
    { class: "row", "aria-label": "Pages" },
    button("Newest", { key: "newest", onclick: () => goTo(href({})) }),
    newer && button("Newer", { key: "newer", href: href({ from: newer }) }),
    older && button("Older", { key: "older", href: href({ before: older }) }),
    older && button("Oldest", { key: "oldest", href: href({ from: 1 }) }),
    to &&
      button(isPeriod ? "What changed in this period" : `What changed in steps ${from} to ${to}`, {
        key: "compare",
        kind: "push",
        href: href({ compare: String(from - 1), step: to }),
      }),
  );
}

/** The form is made anew for each address, so that it shows that address's filter after Back. */
function filterForm(project, query) {
  const submit = (event) => {
    event.preventDefault();
    const given = Object.fromEntries(new FormData(event.currentTarget, event.submitter));
    for (const name of Object.keys(TIME_FIELDS)) given[name] &&= new Date(given[name]).getTime();
    goTo(historyHref(project, given));
  };
  const texts = Object.entries(TEXT_FIELDS).map(([name, [label, placeholder]]) =>
    field(label, element("input", { name, placeholder, value: query[name] })),
  );
  const times = Object.entries(TIME_FIELDS).map(([name, label]) => {
    const value = query[name] && timeText(Number(query[name])).split(" ", 2).join("T");
    return field(label, element("input", { name, type: "datetime-local", step: 1, max: LAST_TIME, value }));
  });
  const key = JSON.stringify(Object.keys({ ...TEXT_FIELDS, ...TIME_FIELDS }).map((name) => query[name]));
  const attributes = { key, keep: true, "aria-label": "Filter the steps", onsubmit: submit };
  const buttons = [
    button("Filter", { type: "submit", kind: "primary" }),
    button("Show what changed", { type: "submit", name: "changes", value: "1" }),
  ];
  return element("form", attributes, texts, times, buttons);
}
