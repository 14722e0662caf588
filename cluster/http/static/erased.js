// What is shown in place of the board of an erased project.

import { element } from "./dom.js";
import { time } from "./format.js";
import { learnNames, nameOf } from "./names.js";
import { local, read } from "./node.js";
import { notice } from "./ui.js";

/** Who erased the project, and when. Null if nobody has, or if that cannot be read. */
export async function erasureOf(project) {
  try {
    const { projection } = await read("state", { project, ...local() });
    const erasure = projection.Retention?.Erasure ?? null;
    if (erasure) await learnNames();
    return erasure;
  } catch {
    return null; // the board reports a server that is away
  }
}

export function erasedNotice({ By, AtMs }) {
  const what = element("strong", {}, "This project was erased");
  return element("div", { key: "erased" }, notice("warn", what, ` by ${nameOf(By)}, `, time(AtMs), "."));
}
