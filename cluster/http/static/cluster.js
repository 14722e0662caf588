// The cluster view, for operators. It listens to the stream of accepted transitions and of news about the nodes, and asks
// for the nodes itself if it hears nothing. Its elements are in index.html.

import { live, watch } from "./api.js";
import { showChange, showElections, showEnds } from "./consensus.js";
import { showTraffic } from "./curves.js";
import { find, render, say } from "./dom.js";
import { elapsed, noMajorityText, timeText } from "./format.js";
import { forgetNames, learnNames } from "./names.js";
import { local, note, read } from "./node.js";
import * as overview from "./overview.js";
import * as projects from "./projects.js";
import { checkRights } from "./session.js";
import { showTimeline } from "./timeline.js";

const NEWEST = 10;
const POLL_MS = 2_500; // the stream tells of the nodes every two seconds
const FRESH_MS = 4_000; // older data is called neither live nor healthy
const TICK_MS = 250;
const NAMES = new Intl.ListFormat("en", { type: "disjunction" });

export function mount(_, { query }) {
  let told = null; // what the stream told of the members, until it was shown
  let cluster = null;
  let answeredAt = null;
  let listsReadAt = null;
  let isSilent = false;
  let haveListsFailed = false;
  let isMounted = true;

  // What was shown before stays, in grey, while no node answers.
  const showVerdict = () => {
    if (!isSilent && !cluster) return overview.showVerdict("asking", "");
    if (isSilent || Date.now() - answeredAt > FRESH_MS) {
      overview.showVerdict(isSilent ? "silent" : "stale", describeSilence(cluster, isSilent));
      return render(find("#connection"), answeredAt && [`As of ${timeText(answeredAt)}, `, elapsed(answeredAt), " ago"]);
    }
    const since = cluster.no_majority_since_ms;
    const cutOff = since ? `${noMajorityText(cluster.node, since)} ` : "";
    overview.showVerdict(cluster.verdict ?? cluster.status, cutOff + cluster.summary);
    if (since) say("#connection", `From ${cluster.node}, which knows of no step after that time`);
    else if (!haveListsFailed) say("#connection", `Live from ${cluster.node}`);
    else say("#connection", listsReadAt ? `As of ${timeText(listsReadAt)}` : `From ${cluster.node}`);
  };

  const readMembers = async () => {
    const asking = told ?? read("members");
    told = null;
    const found = await asking;
    if (!isMounted) return;
    cluster = found;
    answeredAt = Date.now();
    isSilent = false;
    showVerdict();
    overview.showMembers(cluster);
    showChange(cluster.member_change);
    showElections(cluster);
    showEnds(cluster);
    showTraffic(cluster);
    lists.refresh();
  };

  // They are read apart from the nodes, so that a slow list does not hold back the news of a fault.
  const readLists = async () => {
    if (!cluster || isSilent) return;
    if (cluster.status === "cold") return say("#projects p", "The projects can be listed when this node has caught up.");
    await learnNames();
    await projects.showProjects();
    overview.showAccepted();
    await overview.showRefused();
    listsReadAt = Date.now();
    haveListsFailed = false;
  };

  const hear = (name, data) => {
    note(name, data);
    if (name === "open") {
      projects.expectChanges(); // there may have been more transitions than the stream repeats
      checkRights(); // a node ends the stream of a key that gets other projects
    }
    if (name === "transition") {
      overview.see(data);
      projects.seeStep(data);
      if (data.project === "@cluster") forgetNames();
    }
    if (["members", "leader", "close"].includes(name)) {
      told = name === "members" ? data : null;
      members.refresh();
    }
  };

  showVerdict();
  say("#connection", "");
  find("#cluster").hidden = false;
  projects.filterProjects(query);
  const lists = live(readLists, () => {}, { fail: () => (haveListsFailed = true) });
  const members = live(readMembers, () => {}, { fail: (error) => (isSilent = error.isOutage), pollMs: POLL_MS });
  const ticking = setInterval(showVerdict, TICK_MS);
  const stopWatching = watch({ project: "*", newest: NEWEST, ...local(), min_index: null }, hear);
  const stopCounting = projects.watchAttention();
  const timeline = showTimeline(query);
  const update = (route) => {
    projects.filterProjects(route.query);
    timeline.update(route.query);
  };
  const unmount = () => {
    isMounted = false;
    clearInterval(ticking);
    for (const each of [timeline, members, lists]) each.stop();
    stopWatching();
    stopCounting();
    find("#cluster").hidden = true;
  };
  return { unmount, update };
}

function describeSilence(cluster, hasFailed) {
  const what = hasFailed ? "This node cannot be reached." : "This node has not answered for several seconds.";
  const others = cluster?.members.map((member) => member.id).filter((id) => id !== cluster.node) ?? [];
  const advice = others.length ? ` Meanwhile, try the page of ${NAMES.format(others)}.` : "";
  return `${what} The page reconnects automatically.${advice}`;
}

projects.listenToProjects();
