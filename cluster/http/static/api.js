// Asks the server that served this page, and no other host, and keeps what views have read up to date.

// Clusters below different paths of one host share the browser's storage, but must not get each other's token.
const TOKEN = `swoosh-token${location.pathname.replace(/\/$/, "")}`;
const ANSWER_MS = 8_000;
const ACTION_MS = 30_000;
const RETRY_MS = 1_000;
const GAP_MS = 200; // between two reads of one view, however much happens
const POLL_MS = 3_000; // not every change is a step: leases end, and agents report what they do
const HIDDEN_POLL_MS = 5_000;
const FORBIDDEN_MS = 30_000; // until a refused read is tried again, since each counts as a refused credential
const UNAUTHORISED = 401;
const FORBIDDEN = 403;
const REFUSALS_OF_ONE_REQUEST = [400, 413, 414, 431];
const BAD_GATEWAY = 502;

/** What this server can do: `can_act`, its `project` and the `user`. It is filled before a view is mounted. */
export const session = {};

/** Whether the key of this server may act in a project. */
export function canAct(project) {
  return Boolean(session.can_act && project) && (session.projects?.includes(project) ?? true);
}

/** Whether a command on the user's machine serves the page. Only then are there the routes `local/…`. */
export function isLocal() {
  return Boolean(session.command);
}

let shownProject = null;

/** Names the project that the routes `local/…` are asked about from now on. */
export function showProject(project) {
  shownProject = project;
}

/** An answer other than success. `status` is 0 if none came from our server, and `message` is a sentence for the user. */
export class Failed extends Error {
  constructor(status, body = {}) {
    super(body.error ?? "The server does not answer. Try again when it is back.");
    this.status = status;
    this.body = body;
  }

  /** Whether the server is away or wants a token. The frame tells the user of both, so a view need not. */
  get isOutage() {
    return this.status === 0 || this.status === UNAUTHORISED || this.status >= BAD_GATEWAY;
  }

  get needsToken() {
    return this.status === UNAUTHORISED;
  }

  get isForbidden() {
    return this.status === FORBIDDEN;
  }
}

/** A single sign-on proxy has answered in place of our server, and wants the user to sign in. */
export class SignedOut extends Failed {
  constructor() {
    super(0, { error: "Your login has expired. Reload the page to sign in again." });
  }
}

// --- the token -------------------------------------------------------------------------------------------------------

/** Keeps a token in `localStorage` (for all tabs) or `sessionStorage` (for this one). Leaves out what no token has, such
 * as an invisible character that was copied with it: a header cannot hold it. */
export function keepToken(token, storage) {
  sessionStorage.removeItem(TOKEN);
  storage.setItem(TOKEN, token.replace(/[^\x21-\x7e]/g, ""));
}

export function forgetToken() {
  sessionStorage.removeItem(TOKEN);
  localStorage.removeItem(TOKEN);
}

export function token() {
  return sessionStorage.getItem(TOKEN) ?? localStorage.getItem(TOKEN);
}

// --- requests --------------------------------------------------------------------------------------------------------

let hearRefusal = () => {};
let haveEnded = false;

/** Names the one function that gets each `Failed` by which our server refuses the token or its rights. */
export function onRefusal(callback) {
  hearRefusal = callback;
}

/** Lets all further requests wait for ever, because the page is about to go. */
export function endRequests() {
  haveEnded = true;
}

/** The successful `Response` for a path. Values of the query that are null or undefined are left out. */
export async function request(path, query = {}, options = {}) {
  if (haveEnded) await new Promise(() => {});
  const all = path.startsWith("local/") ? { project: shownProject, ...query } : query;
  const asked = String(
    new URLSearchParams(Object.entries(all).filter(([, value]) => value !== null && value !== undefined)),
  );
  const headers = { ...options.headers, ...(token() && { Authorization: `Bearer ${token()}` }) };
  const address = asked ? `${path}?${asked}` : path;
  const response = await fetch(address, { ...options, headers, redirect: "manual" }).catch(noAnswer);
  const isWebPage = response.headers.get("Content-Type")?.startsWith("text/html");
  if (response.ok && !isWebPage) return response;
  const body = await response.json().catch(() => null);
  const isOurs = response.headers.has("X-Swoosh-Node") || (body?.code && body.error);
  if (!isOurs) throw proxyFailure(response);
  const failure = new Failed(response.status, body ?? {});
  if (failure.needsToken || failure.isForbidden) hearRefusal(failure);
  throw failure;
}

/** What a proxy's own response means. It says nothing about the cluster: its 404 does not mean that a task is gone. */
function proxyFailure({ ok, status, type }) {
  if (ok || type === "opaqueredirect" || [UNAUTHORISED, FORBIDDEN].includes(status)) return new SignedOut();
  if (!REFUSALS_OF_ONE_REQUEST.includes(status)) return new Failed(0);
  return new Failed(status, { error: `The request was refused with HTTP ${status}. It or its cookies may be too large.` });
}

function noAnswer() {
  throw new Failed(0);
}

/** The JSON at a path. Throws `Failed`, also if `signal` cancels the request. */
export async function get(path, query = {}, { patience = ANSWER_MS, headers, signal } = {}) {
  const signals = [AbortSignal.timeout(patience), signal].filter(Boolean);
  const response = await request(path, query, { headers, signal: AbortSignal.any(signals) });
  return response.json().catch(noAnswer);
}

/** Sends JSON to a path, and returns the JSON of the answer. Throws `Failed`. */
export async function post(path, body) {
  const options = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  const response = await request(path, {}, { ...options, signal: AbortSignal.timeout(ACTION_MS) });
  return response.json().catch(noAnswer);
}

/** Does an action in the user's name, and lets all views read again. Throws `Failed`. */
export async function act(name, body = {}) {
  try {
    return await post(`local/actions/${name}`, body);
  } finally {
    announceChange();
  }
}

// --- live updates ----------------------------------------------------------------------------------------------------

const listeners = new Set();

/** Calls back after each step of the project that is shown. Returns a function that ends this. */
export function onChange(callback) {
  listeners.add(callback);
  return () => listeners.delete(callback);
}

export function announceChange() {
  for (const callback of [...listeners]) callback();
}

document.addEventListener("visibilitychange", () => document.hidden || announceChange());

/** Calls `read` now, after each change and every `pollMs`, but one call at a time and `gapMs` apart. Gives `draw` each
 * answer that differs from the last. `fail` gets each `Failed`; after one, the next answer is drawn in any case. A hidden
 * tab rests unless `whileHidden` is set. Returns `{refresh, stop}`: call `refresh` when `read` would ask for something else. */
export function live(read, draw, { fail = () => {}, whileHidden = false, gapMs = GAP_MS, pollMs = POLL_MS } = {}) {
  let drawn = null;
  let isStopped = false;
  let isDue = false;
  let endWait = () => {};
  const refresh = () => {
    isDue = true;
    endWait();
  };
  const readOnce = async () => {
    try {
      const data = await read();
      const text = JSON.stringify(data);
      if (!isStopped && text !== drawn) draw(data);
      drawn = text;
    } catch (error) {
      drawn = null;
      if (!(error instanceof Failed)) reportError(error);
      else if (!isStopped) fail(error);
      if (error.isForbidden) await sleep(FORBIDDEN_MS);
    }
  };
  const run = async () => {
    while (!isStopped) {
      isDue = false;
      if (whileHidden || !document.hidden) await Promise.all([readOnce(), sleep(gapMs)]);
      if (isDue) continue;
      await new Promise((done) => {
        endWait = done;
        setTimeout(done, document.hidden ? HIDDEN_POLL_MS : pollMs);
      });
    }
  };
  const stopListening = onChange(refresh);
  run();
  const stop = () => {
    isStopped = true;
    stopListening();
  };
  return { refresh, stop };
}

/** Listens to `GET watch`: calls `hear(name, data)` for each event, with "open" and "close" at a stream's start and end.
 * Connects again when the stream ends. A hidden tab closes it, because a browser allows only six connections to a host.
 * Returns a function that ends this. */
export function watch(query, hear) {
  let isStopped = false;
  let connection = null;
  const closeIfHidden = () => document.hidden && connection?.abort();
  const run = async () => {
    for (await shown(); !isStopped; await shown()) {
      connection = new AbortController();
      let retryMs = RETRY_MS;
      try {
        const response = await request("watch", query, { signal: connection.signal });
        hear("open");
        await readEvents(response.body, hear);
      } catch (error) {
        if (error.isForbidden) retryMs = FORBIDDEN_MS; // otherwise the server stopped, or the tab was hidden
      }
      if (!isStopped) hear("close");
      if (!connection.signal.aborted) await sleep(retryMs);
    }
  };
  document.addEventListener("visibilitychange", closeIfHidden);
  run();
  return () => {
    isStopped = true;
    connection?.abort();
    document.removeEventListener("visibilitychange", closeIfHidden);
  };
}

async function readEvents(stream, hear) {
  const reader = stream.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const blocks = (text + part.value).split("\n\n");
    text = blocks.pop();
    for (const block of blocks) {
      const [name, data] = [/^event: ([^\n]*)/m, /^data: ([^\n]*)/m].map((line) => block.match(line)?.[1]);
      if (name && data) hear(name, JSON.parse(data));
    }
  }
}

/** Resolves when somebody looks at the page. */
export function shown() {
  return new Promise((done) => {
    if (!document.hidden) return done();
    document.addEventListener("visibilitychange", () => done(), { once: true });
  });
}

export function sleep(milliseconds) {
  return new Promise((done) => setTimeout(done, milliseconds));
}
