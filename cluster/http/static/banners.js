// The lines below the top bar: a server that is away, or a cluster that is not well. Usually there is none.

import { live, SignedOut, session } from "./api.js";
import { element, find, render } from "./dom.js";
import { noMajorityText, timeText, withCode } from "./format.js";
import { read } from "./node.js";
import { VERDICTS } from "./overview.js";
import { CLUSTER } from "./routes.js";
import { button, notice } from "./ui.js";

const HEALTH_MS = 2_500;
const OVERDUE_MS = 2_000; // after so long without a response, the last one is more than four seconds old

let outage = null;
let cluster = null;
let readingHealth = null;
let answeredAt = null;
let isOverdue = false;

/** Tells why the page cannot read, if that is the server's fault. Null says that it can again. */
export function showFailure(failure) {
  outage = failure?.isOutage && !failure.needsToken ? failure : null;
  draw();
}

/** Begins or ends looking at the cluster's health. */
export function watchHealth(isWanted) {
  if (isWanted === (readingHealth !== null)) return;
  readingHealth?.stop();
  isOverdue = false;
  const show = (answer) => {
    cluster = answer;
    draw();
  };
  readingHealth = isWanted
    ? live(readHealth, show, { fail: () => show(null), gapMs: HEALTH_MS, pollMs: 0 })
    : null;
  show(null);
}

/** A node that hangs refuses nothing, so only the time shows it. */
async function readHealth() {
  const setOverdue = (value) => {
    isOverdue = value && readingHealth !== null && answeredAt !== null;
    draw();
  };
  const timer = setTimeout(setOverdue, OVERDUE_MS, true);
  try {
    const found = await read("members");
    answeredAt = Date.now();
    if (isOverdue) setOverdue(false);
    return found;
  } finally {
    clearTimeout(timer);
  }
}

function draw() {
  render(find("#banners"), banner());
}

function banner() {
  if (outage?.status === 0) return awayBanner();
  if (isOverdue) return notice("warn", element("strong", {}, "The cluster does not answer."), age());
  return healthBanner() ?? (outage && notice("bad", withCode(outage.message)));
}

function age() {
  return answeredAt ? ` What you see is from ${timeText(answeredAt)}.` : " What you see may be out of date.";
}

function awayBanner() {
  if (outage instanceof SignedOut) return signedOutBanner();
  const what = session.command
    ? [element("code", {}, session.command), " does not answer."]
    : "The server cannot be reached.";
  return notice(
    "bad",
    element("strong", {}, what),
    age(),
    " The page reconnects automatically.",
  );
}

function signedOutBanner() {
  return notice(
    "bad",
    element("strong", {}, "Your login has expired."),
    " What you see may be out of date. ",
    button("Sign in again", { kind: "small", onclick: () => location.reload() }),
  );
}

function healthBanner() {
  const status = cluster?.verdict ?? cluster?.status;
  if (!status || status === "healthy") return null;
  const tone = ["degraded", "needs_attention", "cold"].includes(status) ? "warn" : "bad";
  const verdict = element("strong", {}, `Cluster: ${VERDICTS[status]}.`);
  const since = cluster.no_majority_since_ms;
  const cutOff = since && ` ${noMajorityText(cluster.node, since)}`;
  return notice(tone, verdict, cutOff, ` ${cluster.summary}. `, element("a", { href: CLUSTER }, "See the nodes"));
}
