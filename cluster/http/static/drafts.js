// What a user has typed and not sent lies in the browser's storage. It belongs to their key, and not to its token, so it
// outlasts a restart of the server. It goes when they sign out, or when another key signs in.

export const DRAFT = "swoosh-draft:";
export const ORIGIN = "swoosh-origin:";
export const PLAN = "swoosh-plan:";
export const COMMENTS = "swoosh-comments ";
export const UNSETTLED = "swoosh-unsettled-action";
const OWNER = `swoosh-drafts-of${location.pathname.replace(/\/$/, "")}`;

/** Deletes the drafts of any other user than that of this session. */
export function claimDrafts({ user, can_act: canAct }) {
  const owner = localStorage.getItem(OWNER);
  if (owner !== null && owner !== String(user)) deleteDrafts();
  if (canAct) localStorage.setItem(OWNER, String(user));
}

export function deleteDrafts() {
  const isDraft = (key) => [DRAFT, ORIGIN, PLAN, COMMENTS].some((prefix) => key.startsWith(prefix));
  for (const key of [...Object.keys(localStorage).filter(isDraft), OWNER]) localStorage.removeItem(key);
  sessionStorage.removeItem(UNSETTLED);
}
