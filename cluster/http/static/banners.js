// The lines below the top bar: a server that is away, or a cluster that is not well. Usually there is none.

import { live, SignedOut, session } from "./api.js";
import { element, find, render } from "./dom.js";
import { withCode } from "./format.js";
import { read } from "./node.js";
import { VERDICTS } from "./overview.js";
import { CLUSTER } from "./routes.js";
import { button, notice } from "./ui.js";

const HEALTH_MS = 5_000;

let outage = null;
let cluster = null;
let readingHealth = null;

/** Tells why the page cannot read, if that is the server's fault. Null says that it can again. */
export function showFailure(failure) {
  outage = failure?.isOutage && !failure.needsToken ? failure : null;
  draw();
}

/** Begins or ends looking at the cluster's health. */
export function watchHealth(isWanted) {
  if (isWanted === (readingHealth !== null)) return;
  readingHealth?.stop();
  const show = (answer) => {
    cluster = answer;
    draw();
  };
  readingHealth = isWanted
    ? live(() => read("members"), show, { fail: () => show(null), gapMs: HEALTH_MS, pollMs: 0 })
    : null;
  show(null);
}

function draw() {
  render(
    find("#banners"),
    outage?.status === 0 ? awayBanner() : (healthBanner() ?? (outage && notice("bad", withCode(outage.message)))),
  );
}

function awayBanner() {
  if (outage instanceof SignedOut) return signedOutBanner();
  const what = session.command
    ? [element("code", {}, session.command), " does not answer."]
    : "The server cannot be reached.";
  return notice(
    "bad",
    element("strong", {}, what),
    " What you see may be out of date. The page reconnects automatically.",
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
  return notice(tone, verdict, ` ${cluster.summary}. `, element("a", { href: CLUSTER }, "See the nodes"));
}
