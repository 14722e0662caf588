// Rate and latency as small curves, from the totals that the nodes count. They begin when the page is opened, and the
// newest value is at the right.

import { element, find, svg } from "./dom.js";

const SAMPLES = 60;
const RECENT = 4; // samples, over which the newest latency is measured
const WIDTH = 160;
const HEIGHT = 32;

let samples = [];

export function showTraffic({ node, traffic, members }) {
  const last = samples.at(-1);
  if (last?.at === traffic.at) return; // another page asked a moment ago
  if (last && (last.node !== node || last.applied > traffic.applied)) samples = []; // the node was restarted
  samples = [...samples, { ...traffic, node, members }].slice(-SAMPLES);
  const pairs = samples.slice(1).map((later, number) => [samples[number], later]);
  const rates = pairs.map(([one, other]) => (other.applied - one.applied) / (other.at - one.at));
  const delays = pairs.map(delayBetween).filter((delay) => delay !== null);
  const delay = delayBetween([samples.at(-RECENT) ?? samples[0], samples.at(-1)]);
  find("#traffic").replaceChildren(
    curve(rates, "steps a second", rates.length ? rates.at(-1).toFixed(rates.at(-1) < 10 ? 1 : 0) : "–"),
    curve(delays, "ms to accept one", delay?.toFixed(0) ?? "–"),
  );
}

/** The mean milliseconds of the proposals that any member has received between two samples, or null if there were none. */
function delayBetween([one, other]) {
  let accepted = 0;
  let seconds = 0;
  for (const now of other.members) {
    const before = one.members.find(({ id }) => id === now.id);
    if (!Number.isInteger(before?.accepted) || !(now.accepted > before.accepted)) continue;
    accepted += now.accepted - before.accepted;
    seconds += now.accepted_seconds - before.accepted_seconds;
  }
  return accepted ? (1000 * seconds) / accepted : null;
}

function curve(values, unit, newest) {
  const most = Math.max(...values, Number.MIN_VALUE);
  const x = (number) => WIDTH - ((values.length - 1 - number) * WIDTH) / (SAMPLES - 2);
  const y = (value) => HEIGHT - 2 - (value / most) * (HEIGHT - 4);
  const picture = svg(
    "svg",
    { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, "aria-hidden": "true" },
    svg("path", { d: `M0 ${HEIGHT - 2} H${WIDTH}` }),
    svg("polyline", { points: values.map((value, number) => `${x(number)},${y(value)}`).join(" ") }),
  );
  return element("figure", {}, picture, element("figcaption", {}, element("strong", {}, newest), ` ${unit}`));
}
