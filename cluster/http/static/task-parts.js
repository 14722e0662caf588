// Small parts that the sections of a task's page and the usage view share.

import { element } from "./dom.js";
import { tokens } from "./format.js";
import { taskHref } from "./routes.js";
import { meter, stateIcon } from "./ui.js";

/** A card with a heading. `extra` stands at the right end of the heading's line. */
export function card(title, body, { extra = null, key = title } = {}) {
  const head = element(
    "div",
    { class: "card-head" },
    element("h2", {}, title),
    extra && element("div", { class: "row push" }, extra),
  );
  return element("section", { class: "card", key }, head, body);
}

export function cardBody(...children) {
  return element("div", { class: "card-body stack" }, children);
}

/** Text that somebody has written, with its line ends. */
export function written(text) {
  return text && element("p", { class: "task-written" }, text);
}

/** What a program has printed. It takes the focus, so that the keyboard can scroll it. */
export function output(text) {
  return element("pre", { class: "output", tabindex: 0 }, text);
}

/** A list of `[label, value]`. Those without a value are left out. */
export function facts(rows) {
  const row = ([label, value]) =>
    value && element("div", { key: label }, element("dt", {}, label), element("dd", {}, value));
  return element("dl", { class: "task-facts" }, rows.map(row));
}

export function taskLink(project, { id, title, state, status }) {
  const name = element("span", { class: "truncate" }, title);
  const told = element("span", { class: "visually-hidden" }, `(${status.text})`);
  return element(
    "a",
    { class: "task-link", href: taskHref(project, id), title: `${id}: ${status.text}` },
    stateIcon(state),
    name,
    told,
  );
}

/** The input or output tokens of a usage. Like their sum, they are a lower bound if an attempt has reported none. */
export function partOfTokens(used, number) {
  return number !== null && used.without_tokens > 0 ? `at least ${tokens(number)}` : tokens(number);
}

/** How much of a budget is used. Unknown usage has no meter, since an empty one would say that nothing is used. */
export function budgetUse(budget, label) {
  return element(
    "div",
    { class: "task-budget" },
    budget.percent !== null && meter(budget.percent, 100, label),
    element(
      "span",
      { class: budget.spent ? "small error" : "small muted" },
      budget.spent ? `Spent: ${budget.text}` : budget.text,
    ),
  );
}

/** Components that draw themselves, inside a page that `render` draws.
 *
 * Drawing calls `slot` for each, which returns an element that `render` leaves alone. `settle` then mounts the new
 * ones, updates those that stay, and unmounts the others. */
export class Slots {
  #wanted = new Map();
  #mounted = new Map();

  /** `mount(element, options)` may return `{update(options), unmount()}`. */
  slot(key, mount, options = {}) {
    this.#wanted.set(key, { mount, options });
    return element("div", { keep: true, key, "data-slot": key });
  }

  settle(root) {
    for (const [place, component] of this.#mounted) {
      if (root.contains(place)) continue;
      component?.unmount();
      this.#mounted.delete(place);
    }
    for (const place of root.querySelectorAll("[data-slot]")) {
      const { mount, options } = this.#wanted.get(place.dataset.slot);
      if (this.#mounted.has(place)) this.#mounted.get(place)?.update(options);
      else this.#mounted.set(place, mount(place, options));
    }
    this.#wanted.clear();
  }

  unmount() {
    for (const component of this.#mounted.values()) component?.unmount();
    this.#mounted.clear();
  }
}
