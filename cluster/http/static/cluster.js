// The cluster view, for operators. It listens to the stream of accepted transitions and of news about the nodes, and asks
// for the nodes itself if it hears nothing for three seconds. Its elements are in index.html.

import { live, watch } from "./api.js";
import { showChange, showElections, showEnds } from "./consensus.js";
import { showTraffic } from "./curves.js";
import { find, say } from "./dom.js";
import { time } from "./format.js";
import { forgetNames, learnNames } from "./names.js";
import { local, note, read } from "./node.js";
import * as overview from "./overview.js";
import { showTimeline } from "./timeline.js";

const NEWEST = 10;

export function mount(_, { query }) {
  let told = null; // what the stream told of the members, until it was shown
  let answeredAt = null;
  let isReached = false;
  let isMounted = true;

  const refresh = async () => {
    isReached = false;
    const asking = told ?? read("members");
    told = null;
    const cluster = await asking;
    if (!isMounted) return;
    isReached = true;
    overview.showVerdict(cluster.verdict ?? cluster.status, cluster.summary);
    overview.showMembers(cluster);
    showChange(cluster.member_change);
    showElections(cluster);
    showEnds(cluster);
    showTraffic(cluster.traffic);
    if (cluster.status !== "cold") await showLists();
    answeredAt = Date.now();
    say("#connection", `Live from ${cluster.node}`);
  };

  // What was shown before stays, greyed out if no node answers: then a load balancer answers with a server error.
  const explain = (error) => {
    if (!isReached && error.isOutage)
      overview.showVerdict("silent", "This node cannot be reached. The page reconnects automatically.");
    say("#connection", answeredAt ? `As of ${time(answeredAt).textContent}` : "");
  };

  const hear = (name, data) => {
    note(name, data);
    if (name === "open") overview.expectChanges(); // there may have been more transitions than the stream repeats
    if (name === "transition") overview.see(data);
    if (name === "transition" && data.project === "@cluster") forgetNames();
    if (["members", "leader", "close"].includes(name)) {
      told = name === "members" ? data : null;
      reading.refresh();
    }
  };

  find("#cluster").hidden = false;
  const reading = live(refresh, () => {}, { fail: explain });
  const stopWatching = watch({ project: "*", newest: NEWEST, ...local(), min_index: null }, hear);
  let stopTimeline = showTimeline(query);
  const update = (route) => {
    stopTimeline();
    stopTimeline = showTimeline(route.query);
  };
  const unmount = () => {
    stopTimeline();
    isMounted = false;
    reading.stop();
    stopWatching();
    find("#cluster").hidden = true;
  };
  return { unmount, update };
}

async function showLists() {
  await learnNames();
  await overview.showProjects();
  overview.showAccepted();
  await overview.showRefused();
}

overview.listenToProjects();
