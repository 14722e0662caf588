// Fetches the lines of the files that come into view, many in one request: first plain, which is quick, then with colours.

import { Failed, get } from "./api.js";

const FILES_MAX = 30;
const BYTES_MAX = 500_000; // of one request, unless a single file is larger
const PATIENCE_MS = 60_000;

/** Returns `{load(file), stop()}`. `load` resolves once `file.receive(sections)` or `file.fail(message)` was called. */
export function loader(query) {
  let isStopped = false;

  const queue = (colours, received, failed) => {
    const waiting = new Map(); // file -> resolves its promise
    let isBusy = false;
    const run = async () => {
      while (waiting.size && !isStopped) {
        const batch = takeBatch(waiting);
        try {
          const files = batch.map(([file]) => file.position).join(",");
          const answers = await get("local/diff/lines", { ...query, files, colours }, { patience: PATIENCE_MS });
          if (!isStopped) batch.forEach(([file], index) => received(file, answers[index]));
        } catch (error) {
          if (!(error instanceof Failed)) reportError(error);
          for (const [file] of batch) failed(file, error.message);
        }
        for (const [, resolve] of batch) resolve();
      }
      isBusy = false;
    };
    return (file) =>
      new Promise((resolve) => {
        waiting.set(file, resolve);
        if (!isBusy) queueMicrotask(run);
        isBusy = true;
      });
  };

  const colour = queue(1, (file, sections) => file.receive(sections), () => {}); // the plain lines stay
  const receivePlain = (file, sections) => {
    file.receive(sections);
    colour(file);
  };
  return { load: queue(null, receivePlain, (file, message) => file.fail(message)), stop: () => (isStopped = true) };
}

/** Takes the files that are nearest to the screen: the reader may have scrolled past those that were asked for first. */
function takeBatch(waiting) {
  const isAll = waiting.size <= FILES_MAX && [...waiting.keys()].reduce((sum, file) => sum + file.info.size, 0) <= BYTES_MAX;
  const distances = new Map([...waiting.keys()].map((file) => [file, isAll ? 0 : file.distance()])); // measuring waits for the layout
  const batch = [];
  let bytes = 0;
  for (const entry of [...waiting].sort(([one], [other]) => distances.get(one) - distances.get(other))) {
    bytes += entry[0].info.size;
    if (batch.length && (bytes > BYTES_MAX || batch.length === FILES_MAX)) break;
    batch.push(entry);
    waiting.delete(entry[0]);
  }
  return batch;
}
