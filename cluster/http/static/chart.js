// Draws the regions of a project's statechart as lines of stations: where it is, the last step, and the next ones.

import { svg } from "./dom.js";
import { words } from "./format.js";

const LINE_Y = 38;
const HEIGHT = 82;
const LABEL_Y = 60;
const LABEL_LINE = 13;
const ARC_MAX = 30;

/** The places of one region's phases and moves in a picture of this width. A pure function. */
export function layout(region, last, steps, width) {
  const now = region.phases.indexOf(region.phase);
  const place = (phase) => ((region.phases.indexOf(phase) + 0.5) * width) / region.phases.length;
  const kindOf = (name, number) => {
    if (number === now) return region.holds.includes(name) ? "now hold" : "now";
    if (number > now) return "ahead";
    return region.skipped?.includes(name) ? "skipped" : "past";
  };
  const stations = region.phases.map((name, number) => ({
    name,
    x: place(name),
    kind: kindOf(name, number),
  }));
  const here = steps.filter((step) => step.region === region.name);
  const targets = new Set(here.flatMap((step) => step.targets).filter((phase) => phase !== region.phase));
  const moves = [...targets].map((target) => ({ kind: "next", path: arc(place(region.phase), place(target)) }));
  if (last?.region === region.name && last.source && last.source !== last.target) {
    moves.push({ kind: "last", path: arc(place(last.source), place(last.target)) });
  }
  return { stations, moves, isLast: last?.region === region.name };
}

/** The phases of a region that a project has not been in, although they may be drawn before its present one. */
export function skippedPhases(name, { Boot, Environment, Execution }) {
  const hasAssets = Object.keys(Environment.Assets).length > 0;
  const skipped = {
    lifecycle: [Boot.Phase !== "LICENSED" && "PROJECT_LIFECYCLE", Execution.Phase === "IDLE" && "EXECUTION"],
    environment: [...(hasAssets ? [] : ["ALLOCATE", "PROVISION", "HEALTHCHECK"]), !Environment.Basis && "READY"],
    license: ["GRACE"], // a denied license gets none, and the state does not say whether there was one
  };
  return skipped[name] ?? [];
}

function arc(from, to) {
  const top = LINE_Y - 12;
  const height = Math.min(ARC_MAX, 12 + Math.abs(to - from) / 12);
  return `M${from} ${top} Q${(from + to) / 2} ${top - height} ${to} ${top}`;
}

export function draw(region, last, steps, width) {
  const { stations, moves, isLast } = layout(region, last, steps, width);
  const where = region.phase ? `in ${words(region.phase)}` : "at rest";
  const skipped = stations.filter(({ kind }) => kind === "skipped").map(({ name }) => words(name));
  const without = skipped.length > 0 ? `; skipped: ${skipped.join(", ")}` : "";
  const label = `${region.title}: ${where}, of ${region.phases.map(words).join(", ")}${without}`;
  const size = { viewBox: `0 0 ${width} ${HEIGHT}`, width, height: HEIGHT };
  return svg(
    "svg",
    { ...size, role: "img", "aria-label": label, class: isLast ? "last" : null },
    svg("path", { class: "line", d: `M${stations[0].x} ${LINE_Y} H${stations.at(-1).x}` }),
    ...moves.map((move) => svg("path", { class: move.kind, d: move.path })),
    ...stations.map(station),
  );
}

function station({ name, x, kind }) {
  const lines = words(name).split(" ");
  return svg(
    "g",
    { class: `station ${kind}` },
    svg("circle", { cx: x, cy: LINE_Y, r: kind.startsWith("now") ? 9 : 5 }),
    svg("text", {}, ...lines.map((line, row) => svg("tspan", { x, y: LABEL_Y + row * LABEL_LINE }, line))),
  );
}
