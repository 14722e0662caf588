// The last hours of the cluster: a lane for each node, and the events. The period is part of the address, either as
// `hours`, or as `since` and `until` in milliseconds since 1970.

import { get, live, session } from "./api.js";
import { element, find, render, say } from "./dom.js";
import { noMajorityText, plural, time, timeText } from "./format.js";
import { clusterHref } from "./routes.js";

const HOUR_MS = 3_600_000;
const DEFAULT_HOURS = 8;
const PERIODS = { 1: "1 hour", 8: "8 hours", 24: "24 hours", 168: "7 days" };
const REREAD_MS = 5_000; // each read asks all nodes
const MARGIN_MS = 10_000; // around a span, so that its causes and consequences are shown too
const EVENTS_SHOWN = 300;
const NOT_FOUND = 404;
const SPAN_NAMES = { led: "led", absent: "was absent", problem: "had a problem", unknown: "is unknown" };

/** Shows the period that `query` names, and keeps it up to date. Returns `{update(query), stop}`. */
export function showTimeline(query) {
  let period = null;
  let reading = null;
  let shown = null;
  const show = (found) => draw((shown = found));
  const fail = (error) => {
    explain(error, shown);
    if (error.isForbidden) reading.stop(); // each attempt would count as a refused credential
  };
  const update = (given) => {
    const wanted = parsePeriod(given);
    showPeriods(wanted);
    if (JSON.stringify(wanted) === JSON.stringify(period)) return shown && draw(shown); // its links have the whole address
    period = wanted;
    if (!period.hours) find("#events").open = true;
    reading?.stop();
    reading = live(() => readEvents(wanted), show, { fail, gapMs: REREAD_MS, pollMs: 0 });
  };
  find("#timeline").hidden = Boolean(session.projects) && !session.projects.includes("@cluster"); // it covers all projects
  if (find("#timeline").hidden) return { update() {}, stop() {} };
  update(query);
  return { update, stop: () => reading.stop() };
}

function parsePeriod(query) {
  const since = Number.parseInt(query.since, 10);
  const until = Number.parseInt(query.until, 10);
  if (since >= 0 && since < until) return { since, until };
  return { hours: Object.hasOwn(PERIODS, query.hours) ? Number(query.hours) : DEFAULT_HOURS };
}

async function readEvents({ hours, since = Date.now() - hours * HOUR_MS, until }) {
  const found = await get("members/events", { since_ms: since, until_ms: until });
  if (!hours) return { ...found, since, until };
  const starts = found.lanes.flatMap((lane) => lane.spans.map((span) => span.from_ms));
  const firstKnown = Math.min(found.now_ms - MARGIN_MS, ...starts); // a young cluster fills the width too
  return { ...found, since: firstKnown, until: found.now_ms };
}

function showPeriods(period) {
  const links = Object.entries(PERIODS).map(([hours, name]) =>
    element("a", { href: clusterHref({ hours, since: null, until: null }), "aria-current": Number(hours) === period.hours }, name),
  );
  render(find("#timeline nav"), links);
}

function explain(error, shown) {
  const why = error.status === NOT_FOUND ? "This node's release keeps no events." : error.message;
  say("#timeline-gaps", `The events cannot be read. ${why}`);
  say("#timeline-summary", shown ? `What has happened since ${timeText(shown.now_ms)} is unknown.` : "");
}

function draw(found) {
  const { lanes, events, since, until } = found;
  const axis = element("div", { class: "axis" }, time(since), time((since + until) / 2), time(until));
  const rows = lanes.map((lane) => laneRow(lane, since, until));
  const cutOff = found.no_majority_since_ms ? `${noMajorityText(found.node, found.no_majority_since_ms)} ` : "";
  say("#timeline-summary", cutOff + (found.summary ? `${found.summary}.` : ""));
  render(find("#lanes"), rows, axis);
  const more = events.length > EVENTS_SHOWN ? `, of which the newest ${EVENTS_SHOWN} are listed` : "";
  say("#events summary", `${plural(events.length, "event")}${more}`);
  render(find("#events ol"), events.slice(-EVENTS_SHOWN).reverse().map(eventItem));
  find("#events p").hidden = !found.credentials_hidden;
  say("#timeline-gaps", describeGaps(found).join(" "));
}

/** A lane is one stop for the tab key, and the arrow keys go through its bars by time. Short bars lie on top. */
function laneRow({ node, spans }, since, until) {
  const name = node ?? "cluster";
  const percent = (milliseconds) => `${(100 * milliseconds) / (until - since)}%`;
  const layers = new Map(spans.toSorted((one, other) => length(other) - length(one)).map((span, rank) => [span, rank]));
  const bars = spans.toSorted((one, other) => one.from_ms - other.from_ms).map((span, number) =>
    element("a", {
      key: `${span.kind} ${span.from_ms}`,
      class: span.kind,
      tabindex: number ? -1 : null,
      href: clusterHref({ hours: null, since: span.from_ms - MARGIN_MS, until: span.until_ms + MARGIN_MS }),
      title: `${name} ${describeSpan(node, span)} from ${timeText(span.from_ms)}: ${span.text}`,
      style: { left: percent(span.from_ms - since), width: percent(length(span)), "z-index": layers.get(span) },
    }),
  );
  const track = element("div", { onkeydown: moveInLane }, bars);
  return element("div", { class: "lane", key: name }, element("strong", {}, name), track);
}

function moveInLane({ key, target }) {
  if (key === "ArrowLeft") target.previousSibling?.focus();
  if (key === "ArrowRight") target.nextSibling?.focus();
}

function describeSpan(node, { kind }) {
  return node === null && kind === "absent" ? "accepted nothing" : SPAN_NAMES[kind];
}

function length(span) {
  return span.until_ms - span.from_ms;
}

function eventItem({ at_ms, node, text, state }) {
  const description = element("span", { class: state === "ongoing" ? "bad" : null }, text);
  return element("li", {}, time(at_ms), element("strong", {}, node ?? "cluster"), description);
}

function describeGaps({ silent, dropped }) {
  const missing = Object.entries(silent).map(([node, why]) => `The history of ${node} is missing: it ${why}.`);
  const cut = dropped.map(
    ({ node, kind, before_ms }) =>
      `${node} has had too many ${kind} events, so some from before ${timeText(before_ms)} may be missing.`,
  );
  return [...missing, ...cut];
}
