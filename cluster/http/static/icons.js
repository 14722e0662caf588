// The icons, each one path of strokes on a grid of 16 by 16.

import { svg } from "./dom.js";

const RING = "M8 1.75a6.25 6.25 0 1 0 0 12.5a6.25 6.25 0 1 0 0-12.5";
const PATHS = {
  agent: "M4 5h8a1.5 1.5 0 0 1 1.5 1.5v5A1.5 1.5 0 0 1 12 13H4a1.5 1.5 0 0 1-1.5-1.5v-5A1.5 1.5 0 0 1 4 5M8 5V2.5M6 8.5v1M10 8.5v1",
  alert: "M8 2.25l6.25 11H1.75zM8 6.5v3M8 11.4v.1",
  "arrow-down": "M8 3v10M4 9l4 4 4-4",
  "arrow-left": "M13 8H3M7 4L3 8l4 4",
  "arrow-right": "M3 8h10M9 4l4 4-4 4",
  "arrow-up": "M8 13V3M4 7l4-4 4 4",
  bell: "M4 6.5a4 4 0 0 1 8 0c0 3 1.25 4.75 1.25 4.75H2.75S4 9.5 4 6.5M6.75 13.75h2.5",
  "bell-off": "M4 6.5a4 4 0 0 1 8 0c0 3 1.25 4.75 1.25 4.75H2.75S4 9.5 4 6.5M6.75 13.75h2.5M2 2l12 12",
  board: "M2.5 2.5h4v11h-4zM9.5 2.5h4v7h-4z",
  chart: "M3 13.5v-5M8 13.5v-11M13 13.5v-8",
  check: "M3 8.5l3.25 3.25L13 4.5",
  "check-circle": `${RING}M5.25 8.25l2 2 3.5-4`,
  "chevron-down": "M4 6l4 4 4-4",
  "chevron-right": "M6 4l4 4-4 4",
  circle: RING,
  clock: `${RING}M8 4.75V8l2.25 1.5`,
  coin: `${RING}M9.75 6H7.25a1 1 0 0 0 0 2h1.5a1 1 0 0 1 0 2h-2.5M8 4.75V6M8 10v1.25`,
  comment: "M3 2.75h10a1 1 0 0 1 1 1v6.5a1 1 0 0 1-1 1H7.5l-3 2.5v-2.5H3a1 1 0 0 1-1-1v-6.5a1 1 0 0 1 1-1",
  commit: "M8 5.5a2.5 2.5 0 1 0 0 5a2.5 2.5 0 1 0 0-5M1.5 8h4M10.5 8h4",
  copy: "M6 6h7.5v7.5H6zM10 3.5v-1H2.5V10h1",
  diff: "M8 2.5v7M4.5 6h7M4.5 13h7",
  edit: "M10.75 2.5l2.75 2.75-7.75 7.75-3.5.75.75-3.5z",
  eye: "M1.5 8S4 3.5 8 3.5 14.5 8 14.5 8 12 12.5 8 12.5 1.5 8 1.5 8M8 6.25a1.75 1.75 0 1 0 0 3.5a1.75 1.75 0 1 0 0-3.5",
  file: "M3.5 1.75H9l3.5 3.5v9h-9zM9 1.75v3.5h3.5",
  folder: "M1.75 3.25h4.5l1.5 1.75h6.5v7.75H1.75z",
  graph: "M1.75 6.25h3.5v3.5h-3.5zM10.75 2h3.5v3.5h-3.5zM10.75 10.5h3.5V14h-3.5zM5.25 8H8M10.75 3.75H8v8.5h2.75",
  "half-circle": `${RING}M8 5a3 3 0 0 1 0 6zM9.25 6.5v3`,
  info: `${RING}M8 7.5v3.5M8 5.1v.1`,
  keyboard: "M1.5 4h13v8.5h-13zM4.5 6.75h.1M8 6.75h.1M11.5 6.75h.1M5.5 9.75h5",
  lock: "M3.5 7h9v6.75h-9zM5.5 7V4.75a2.5 2.5 0 0 1 5 0V7",
  merge: "M4.5 2a1.5 1.5 0 1 0 0 3a1.5 1.5 0 1 0 0-3M4.5 5v9M12 8a1.5 1.5 0 1 0 0 3a1.5 1.5 0 1 0 0-3M4.5 5c0 3 3 4.5 6 4.5",
  more: "M3 8h.1M8 8h.1M13 8h.1",
  pause: "M5.5 3.5v9M10.5 3.5v9",
  play: "M4.5 3l8 5-8 5z",
  plus: "M8 3v10M3 8h10",
  question: `${RING}M6.25 6.25a1.75 1.75 0 1 1 2.6 1.5C8.3 8.05 8 8.4 8 9M8 11.15v.1`,
  retry: "M2.75 8a5.25 5.25 0 1 0 1.75-3.9L2.75 5.75M2.75 2.5v3.25H6",
  search: "M7 2.5a4.5 4.5 0 1 0 0 9a4.5 4.5 0 1 0 0-9M10.5 10.5l3 3",
  shield: "M8 1.75l5.25 2v4c0 3.25-2.25 5.5-5.25 6.5-3-1-5.25-3.25-5.25-6.5v-4z",
  "sign-out": "M6.5 2.5h-3v11h3M7 8h7M11 5l3 3-3 3",
  spinner: "M8 1.75A6.25 6.25 0 1 1 1.75 8",
  stop: `${RING}M6.25 6.25h3.5v3.5h-3.5z`,
  terminal: "M3 4.5L6.5 8 3 11.5M8.5 12H13",
  tool: "M13.75 4.5a3.5 3.5 0 0 1-4.75 4l-4.75 4.75a1.06 1.06 0 0 1-1.5-1.5L7.5 7a3.5 3.5 0 0 1 4-4.75L9.75 4.5l1.75 1.75z",
  trash: "M2.5 4.25h11M6 4.25v-2h4v2M4 4.25l.5 9.5h7l.5-9.5",
  user: "M8 2.25a2.75 2.75 0 1 0 0 5.5a2.75 2.75 0 1 0 0-5.5M2.75 14c.5-2.5 2.5-3.75 5.25-3.75s4.75 1.25 5.25 3.75",
  x: "M4 4l8 8M12 4l-8 8",
  "x-circle": `${RING}M6 6l4 4M10 6l-4 4`,
};

/** An icon that screen readers skip. `tone` is neutral, accent, good, warn or bad; without one it has the text's colour. */
export function icon(name, tone = null) {
  const classes = ["icon", tone && `tone-${tone}`, name === "spinner" && "spin"].filter(Boolean).join(" ");
  return svg("svg", { class: classes, viewBox: "0 0 16 16", "aria-hidden": true }, svg("path", { d: PATHS[name] }));
}
