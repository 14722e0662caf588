// Browser notifications for new needs and for "all is done".
//
// Each event has a key. The keys that were seen are kept in IndexedDB, which all tabs share and whose transactions run
// one after the other. So exactly one tab tells of an event, also after a reload or a restart of the server.

import { projectHref, taskHref } from "./routes.js";
import { button, toast } from "./ui.js";

const STORE = "seen";
const MUTED = "swoosh-notifications-muted";
const KEPT_MS = 30 * 86_400_000;
const SINGLY_MAX = 5; // more events than these at once are told in one notification

let database = null;
let known = new Set(); // the keys of the last board, which need no look into the database

function isOn() {
  return globalThis.Notification?.permission === "granted" && !localStorage.getItem(MUTED);
}

/** The button that turns notifications on and off. Browsers offer them only on HTTPS and on this machine. */
export function bell(redraw) {
  if (!globalThis.Notification || !isSecureContext) return null;
  const toggle = async () => {
    if (isOn()) {
      localStorage.setItem(MUTED, "yes");
      toast("Notifications are off", "neutral");
    } else if ((await Notification.requestPermission()) === "granted") {
      localStorage.removeItem(MUTED);
      toast("You are notified when something needs you, as long as this page is open");
    } else toast("The browser blocks notifications. Allow them in its settings for this page.", "warn");
    redraw();
  };
  return button("Notifications", {
    key: "bell",
    icon: isOn() ? "bell" : "bell-off",
    kind: "quiet icon-only bar-bell",
    "aria-pressed": isOn(),
    onclick: toggle,
  });
}

/** Tells of the events on a board that no tab has seen. Those seen while notifications were off are never told. */
export async function notify({ project, needs, all_done: allDone }) {
  const events = new Map([...needs, ...(allDone ? [allDone] : [])].map((event) => [`${project} ${event.key}`, event]));
  const candidates = [...events.keys()].filter((key) => !known.has(key));
  known = new Set(events.keys());
  if (!candidates.length) return;
  const fresh = await markAsSeen(candidates);
  if (!isOn()) return;
  if (fresh.length > SINGLY_MAX)
    return show(fresh[0], `${fresh.length} things need you`, project, projectHref(project));
  for (const key of fresh) {
    const { label, title, sentence, task } = events.get(key);
    show(key, `${label}: ${title}`, sentence, task ? taskHref(project, task) : projectHref(project));
  }
}

function show(tag, title, body, href) {
  const shown = new Notification(title, { tag, body, icon: "page/icon.svg" });
  shown.onclick = () => {
    focus();
    location.assign(href);
    shown.close();
  };
}

/** Records the keys, and returns those that were not there. */
async function markAsSeen(keys) {
  const store = (await (database ??= openDatabase())).transaction(STORE, "readwrite").objectStore(STORE);
  const before = keys.map((key) => result(store.get(key)));
  for (const key of keys) store.put(Date.now(), key);
  const seenAt = await Promise.all(before);
  return keys.filter((_, number) => seenAt[number] === undefined);
}

async function openDatabase() {
  const opening = indexedDB.open("swoosh-notifications");
  opening.onupgradeneeded = () => opening.result.createObjectStore(STORE);
  const opened = await result(opening);
  opened.transaction(STORE, "readwrite").objectStore(STORE).openCursor().onsuccess = ({
    target: { result: cursor },
  }) => {
    if (cursor && Date.now() - cursor.value > KEPT_MS) cursor.delete();
    cursor?.continue();
  };
  return opened;
}

function result(request) {
  return new Promise((done, fail) => {
    request.onsuccess = () => done(request.result);
    request.onerror = () => fail(request.error);
  });
}
