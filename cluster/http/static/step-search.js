// Finds the steps of a project in its WAL, with the filters of `swoosh log`. A source is `{project, first, last, signal}`:
// the numbers of the oldest and the newest step that the node has, and what cancels the reads.

import { Failed } from "./api.js";
import { principalsOf, spellingsOf } from "./names.js";
import { local, read } from "./node.js";

const PAGE = 50;
const RECORDS_MAX = 1_000; // in one response
const SCANNED = 500; // steps that a filter searches first. While it finds too few, it takes more at once.
const SCANNED_MAX = 32_000;
const READ_IN_TURN = 8_000; // more steps are read in parallel, so that the node does not wait for the next request
const SEARCHED_TEXTS_MAX = 8;
const BAD_REQUEST = 400;
const NOT_FOUND = 404;
const TASK_IN_REASON = /^task ([a-z0-9-]+) (?:is|was|awaits) | has task ([a-z0-9-]+)$/; // before statechart 5

/** The filter that an address names. Times are milliseconds since 1970, and `until` includes its whole second. */
export function parseFilter(query) {
  const list = (text = "") => text.split(",").map((each) => each.trim()).filter(Boolean);
  const glob = (text) => RegExp.escape(text.toUpperCase()).replaceAll("\\*", ".*").replaceAll("\\?", ".");
  const until = parseNumber(query, "until");
  return {
    transitions: list(query.transition).map((text) => new RegExp(`^${glob(text)}$`)),
    signers: list(query.signer),
    search: textsToSearch(list(query.transition), list(query.signer), list(query.task)),
    task: query.task?.trim(),
    sinceUs: query.since ? parseNumber(query, "since") * 1000 : null,
    afterUs: until === null ? null : (Math.floor(until / 1000) + 1) * 1e6,
  };
}

/** Texts of which each matching record has at least one. The node leaves out the other records. */
function textsToSearch(transitions, signers, tasks) {
  const longestPart = (glob) => glob.toUpperCase().split(/[*?]/).sort((one, other) => other.length - one.length)[0];
  const keys = signers.flatMap((signer) => (principalsOf(signer).length > 0 ? principalsOf(signer) : signer));
  const isUsable = (texts) => texts.length > 0 && texts.length <= SEARCHED_TEXTS_MAX && texts.every(Boolean);
  return [tasks, transitions.map(longestPart), keys].find(isUsable)?.join(",");
}

export function parseNumber(query, name) {
  if (!query[name]) return null;
  if (/^\d+$/.test(query[name])) return Number(query[name]);
  throw new Failed(BAD_REQUEST, { error: `In the address, ${name} must be a whole number, but it is ${query[name]}.` });
}

function matches(record, { transitions, signers, task }) {
  const keys = [record.signer, record.on_behalf_of].filter(Boolean);
  return (
    (!transitions.length || transitions.some((pattern) => pattern.test(record.transition_name))) &&
    (!signers.length || keys.flatMap(spellingsOf).some((each) => signers.includes(each))) &&
    (!task || tasksOf(record).includes(task))
  );
}

function tasksOf({ logged_inputs: logged, guard_outcomes: guards, transition_name: name }) {
  if (logged) return [logged.task, logged.fails_with, logged.tasks, logged.submissions].flat();
  if (!/^(TASK|BRIEF)/.test(name)) return [];
  return guards.flatMap((guard) => guard.reasons ?? []).flatMap((reason) => reason.match(TASK_IN_REASON)?.slice(1) ?? []);
}

/** The records with the numbers `from` to `to`. With `search`, the node may leave out those without such a text. */
export async function readSteps({ project, signal }, from, to, search = null) {
  const records = [];
  for (let next = from; next !== null && next <= to; ) {
    const limit = Math.min(RECORDS_MAX, to - next + 1); // a node of 0.14.0 ignores `to` and `search`
    const page = await read("wal", { project, from: next, to, limit, search, ...local() }, { signal });
    records.push(...page.records);
    next = page.next;
  }
  return records;
}

async function readStepsTogether(source, from, to, search) {
  const parts = [];
  for (let first = from; first <= to; first += READ_IN_TURN)
    parts.push(readSteps(source, first, Math.min(to, first + READ_IN_TURN - 1), search));
  return (await Promise.all(parts)).flat();
}

/** The record of one step. Throws `Failed` if there is none. */
export async function readStep(source, seq) {
  const { first, last } = source;
  const [record] = seq >= first && seq <= last ? await readSteps(source, seq, seq) : [];
  if (record) return record;
  throw new Failed(NOT_FOUND, { error: `Step ${seq} cannot be shown: the project has the steps ${first} to ${last}.` });
}

/** The number of the first step at or after a time. The times of steps never go back. */
async function firstStepAt(source, microseconds) {
  let [low, high] = [source.first, source.last + 1];
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if ((await readStep(source, middle)).timestamp < microseconds) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The numbers of the first and the last step in the filter's period. The first is the greater if there is none. */
export async function findPeriod(source, filter) {
  const [low, end] = await Promise.all([
    filter.sinceUs === null ? source.first : firstStepAt(source, filter.sinceUs),
    filter.afterUs === null ? source.last + 1 : firstStepAt(source, filter.afterUs),
  ]);
  return [low, end - 1];
}

/** Yields one page of matching steps while it fills, the newest first. The page begins at `query.from`, or else ends
 * before `query.before` or with the newest step. `low` and `high` are the steps of the filter's period. `older` and `newer`
 * are the values of `before` and `from` for the pages beside this one, or null. */
export async function* findSteps(source, filter, query) {
  const [low, high] = await findPeriod(source, filter);
  const isForward = Boolean(query.from);
  const start = Math.max(low, parseNumber(query, "from") ?? low);
  const stop = Math.min(high, (parseNumber(query, "before") ?? high + 1) - 1);
  const isFiltered = Boolean(filter.transitions.length || filter.signers.length || filter.task);
  let size = isFiltered ? SCANNED : PAGE;
  let found = [];
  let searched = 0;
  const newestFirst = () => (isForward ? found.toReversed() : found);
  while (found.length < PAGE && start + searched <= stop) {
    const length = Math.min(size, stop - start - searched + 1);
    const from = isForward ? start + searched : stop - searched - length + 1;
    const records = await readStepsTogether(source, from, from + length - 1, filter.search);
    const matching = records.filter((record) => matches(record, filter));
    found = [...found, ...(isForward ? matching : matching.reverse())].slice(0, PAGE);
    searched += length;
    if (records.length < SCANNED) size = Math.min(4 * size, SCANNED_MAX);
    if (isFiltered) yield { records: newestFirst(), searched, isDone: false };
  }
  const edge = found[PAGE - 1]?.seq;
  const oldest = isForward ? start : (edge ?? start);
  const newest = isForward ? (edge ?? stop) : stop;
  const [older, newer] = [oldest > low ? oldest : null, newest < high ? newest + 1 : null];
  yield { records: newestFirst(), isDone: true, low, high, older, newer };
}
