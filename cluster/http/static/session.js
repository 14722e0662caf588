// Signs in and out. When the token is refused or changes, or its key gets other projects, the page loads itself anew.
// So no view has to know what it must forget, and nothing that one key has read is left for the next.

import { endRequests, forgetToken, get, keepToken, onRefusal, session, token } from "./api.js";
import { deleteDrafts } from "./drafts.js";

const REFUSAL = "swoosh-refusal";

let shownFor; // the token whose data the page has, which may be null. It is undefined while the page has none.
let wake = () => {};
let isChecking = false;
let isRestarting = false;

/** Says that the page shows what the present token has read. */
export function beginSession() {
  shownFor = token();
}

export function signIn(text, storage) {
  keepToken(text, storage);
  noticeToken();
}

export function signOut() {
  forgetToken();
  deleteDrafts();
  history.replaceState(null, "", "#/");
  restart();
}

/** Resolves when somebody gives the page a token. */
export function nextToken() {
  return new Promise((done) => (wake = done));
}

/** The body of the refusal that has ended the last session of this tab, if any. It is returned only once. */
export function takeRefusal() {
  const body = JSON.parse(sessionStorage.getItem(REFUSAL));
  sessionStorage.removeItem(REFUSAL);
  return body;
}

/** Starts again if the key's projects are not those with which the page began. */
export async function checkRights() {
  if (isChecking || !("can_act" in session)) return;
  isChecking = true;
  try {
    const { projects } = await get("view/session");
    if (String(projects) !== String(session.projects)) restart();
  } catch (failure) {
    if (failure.isForbidden) restart(failure);
  } finally {
    isChecking = false;
  }
}

function noticeToken() {
  if (shownFor === undefined) wake();
  else if (shownFor !== token()) restart();
}

function restart(refusal = null) {
  if (isRestarting) return; // a late refusal of the old token says nothing about the new one
  isRestarting = true;
  if (refusal) sessionStorage.setItem(REFUSAL, JSON.stringify(refusal.body));
  endRequests();
  document.body.hidden = true;
  location.reload();
}

onRefusal((failure) => {
  if (shownFor === undefined) return;
  if (failure.needsToken) restart(failure);
  else checkRights();
});
addEventListener("storage", ({ key }) => (key === null || key.startsWith("swoosh-token")) && noticeToken()); // in another tab
addEventListener("pageshow", ({ persisted }) => persisted && noticeToken()); // Back has restored the page as it was
