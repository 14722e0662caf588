// The actions that ask what they must in a dialog, and send it. Answers are in forms.js, and verdicts in task-review.js.

import { Failed, get } from "./api.js";
import { element, render } from "./dom.js";
import { Draft, formDialog, send } from "./forms.js";
import { taskHref } from "./routes.js";
import { button, dialog, field, stateIcon, toast } from "./ui.js";

const SUGGESTIONS = 6;
const NORMAL = 2;
export const PRIORITIES = ["Urgent", "High", "Normal", "Low", "Lowest"];

const ACTIONS = { add, goal, edit, message, stop, retry, drop, revert, "follow-up": followUp, pause, resume, budgets };
let isStarting = false;

/** Begins one of the `ACTIONS`. `task` is the id of the task that it is about, if any, and `seen` the mark of what
 * the user has on the screen. */
export async function run(name, { project, task = null, seen = null }) {
  if (isStarting) return; // some actions read first, and a second click must not open a second dialog
  isStarting = true;
  try {
    await ACTIONS[name]({ project, task, seen });
  } catch (failure) {
    if (!(failure instanceof Failed)) throw failure;
    toast(failure.message, "bad");
  } finally {
    isStarting = false;
  }
}

// --- tasks -----------------------------------------------------------------------------------------------------------

function add({ project }) {
  const toGoal = () => {
    shown.close();
    goal({ project });
  };
  const offer = element(
    "p",
    { class: "row muted small" },
    "Is it too large for one task?",
    button("Plan a goal instead", { icon: "graph", kind: "small", onclick: toGoal }),
  );
  const shown = formDialog({
    title: "Add a task",
    draft: new Draft(project, null, "add"),
    body: [...titleAndText("", ""), dependencies(project), hintFields({ priority: NORMAL, labels: [] }), offer],
    submit: "Add task",
    isWide: true,
    onSubmit: ({ title, text, after, ...hints }) =>
      send("add", { title, text, after: listIn(after), ...hintsIn(hints) }),
  });
}

function goal({ project }) {
  const body = [
    field(
      "What do you want?",
      element("textarea", { name: "text", rows: 6, required: true, placeholder: "Let readers search their notes" }),
      "An agent reads the repository and proposes tasks. You can edit the tasks before any work begins.",
    ),
    element(
      "label",
      { class: "form-check" },
      element("input", { type: "checkbox", name: "unseen" }),
      "Accept the plan without review, and begin at once",
    ),
  ];
  const onSubmit = async ({ text, unseen }) => {
    const { task } = await send("add-goal", { text, auto_accept: Boolean(unseen) });
    location.assign(taskHref(project, task, "plan"));
  };
  const draft = new Draft(project, null, "goal");
  formDialog({ title: "Plan a goal", draft, body, submit: "Plan it", isWide: true, onSubmit });
}

async function edit({ project, task }) {
  const old = await get("view/task", { project, task });
  const oldTitle = old.title.replaceAll("\n", " ");
  const oldAfter = old.after.map(({ id }) => id);
  formDialog({
    title: `Edit ${task}`,
    draft: new Draft(project, task, "edit"),
    body: [...titleAndText(oldTitle, old.text), dependencies(project, task, oldAfter), hintFields(old)],
    submit: "Save",
    isWide: true,
    reopen: () => edit({ project, task }),
    onSubmit: ({ title, text, after, ...hints }) => {
      const before = { ...old, title: oldTitle, after: oldAfter };
      const differs = ([name, value]) => JSON.stringify(value) !== JSON.stringify(before[name]);
      const changes = Object.entries({ title, text, after: listIn(after), ...hintsIn(hints) }).filter(differs);
      return send("edit", { task, seen: old.seen, ...Object.fromEntries(changes) });
    },
  });
}

/** The fields for a task's priority, labels and acceptance command. `hintsIn` reads their values. */
export function hintFields({ priority, labels, acceptance = "" }) {
  const option = (name, value) => element("option", { value, selected: value === priority }, name);
  const command = field(
    "Acceptance command",
    element("textarea", { name: "acceptance", class: "mono", rows: 1, spellcheck: "false" }, acceptance),
    "Optional. A shell command that fails now, and must pass once the task is done.",
  );
  const pair = element(
    "div",
    { class: "form-pair" },
    field("Priority", element("select", { name: "priority" }, PRIORITIES.map(option))),
    field(
      "Labels",
      element("input", { type: "text", name: "labels", value: labels.join(", "), autocomplete: "off" }),
      "Only an agent that has all of these labels takes the task.",
    ),
  );
  return [command, pair];
}

export function hintsIn({ priority, labels, acceptance }) {
  return { priority: Number(priority), labels: listIn(labels), acceptance: acceptance.trim() };
}

/** The items of a text that has commas between them. */
export function listIn(text) {
  return [...new Set(text.split(",").map((item) => item.trim()))].filter(Boolean);
}

export function titleAndText(title, text) {
  return [
    field(
      "Title",
      element("input", { type: "text", name: "title", value: title, required: true, autocomplete: "off" }),
    ),
    field(
      "Description",
      element("textarea", { name: "text", rows: 7 }, text),
      "Markdown. Say what is wanted, and how to tell that it is done.",
    ),
  ];
}

/** A field for the ids or titles of the tasks that come before `task`. Buttons below it offer the unfinished tasks that
 * match what follows its last comma. */
function dependencies(project, task = null, after = []) {
  const lastItem = () => input.value.split(",").at(-1).trim();
  const earlierItems = () => listIn(input.value.replace(/[^,]*$/, ""));
  const format = (items) => items.map((item) => `${item}, `).join("");
  const choose = (id) => {
    input.value = format([...earlierItems(), id]);
    input.dispatchEvent(new Event("input", { bubbles: true }));
    input.focus();
  };
  let isAsking = false;
  const suggest = async () => {
    if (isAsking) return; // each search reads the whole board, so keys that come meanwhile wait for its answer
    isAsking = true;
    const typed = input.value;
    const query = {
      project,
      q: lastItem().slice(0, 64),
      state: "OPEN,CLAIMED,STUCK,DONE,ACCEPTED",
      limit: SUGGESTIONS,
    };
    const board = await get("view/board", query).catch(() => null); // ids can be typed without suggestions
    isAsking = false;
    if (typed !== input.value) return suggest();
    if (!board) return;
    const cards = board.columns
      .flatMap((column) => column.cards)
      .filter(({ id }) => id !== task && !earlierItems().includes(id));
    const offer = ({ id, title, state }) =>
      button([stateIcon(state), element("span", { class: "truncate" }, title)], {
        key: id,
        kind: "small",
        title: id,
        onclick: () => choose(id),
      });
    render(offers, cards.slice(0, SUGGESTIONS).map(offer));
  };
  const input = element("input", {
    type: "text",
    name: "after",
    value: format(after),
    autocomplete: "off",
    placeholder: "Titles or ids of the tasks that must be merged first, with commas between them",
    oninput: suggest,
  });
  const offers = element("div", { class: "row form-suggestions", role: "group", "aria-label": "Matching tasks" });
  queueMicrotask(suggest); // after the draft has been restored
  return [field("Depends on", input), offers];
}

/** A dialog about a task, with a sentence and one field, whose text is sent as `member`, together with `fixed`. `more`
 * follows the field. */
function askText(name, { project, task, seen }, { title, about, label, more, member = "reason", fixed, submit, isDanger }) {
  const input = element("textarea", { name: member, rows: 3, required: member === "text" });
  const body = [element("p", { class: "muted" }, about), field(label, input), more];
  formDialog({
    title,
    draft: new Draft(project, task, name),
    body,
    submit,
    isDanger,
    onSubmit: (values) => send(name, { task, ...(seen && { seen }), ...fixed, ...values }),
  });
}

function message({ project, task }) {
  const about = "The agent that works on the task gets your message. Every later attempt gets it too.";
  askText("message", { project, task }, {
    title: `Send a message about ${task}`,
    about,
    label: "Message",
    member: "text",
    submit: "Send",
  });
}

function stop(shown) {
  const about =
    "The work so far is saved, and the attempt does not count as failed. No agent takes the task until you retry it.";
  askText("stop", shown, { title: `Stop ${shown.task}?`, about, label: "Reason (optional)", submit: "Stop task" });
}

function retry(shown) {
  const about =
    "The task opens again, and an agent makes a new attempt. If the task has spent its budget, it gets a new budget. Work that is merged stays merged.";
  askText("retry", shown, {
    title: `Retry ${shown.task}`,
    about,
    label: "Hint for the next attempt (optional)",
    submit: "Retry task",
  });
}

async function drop(shown) {
  const { project, task } = shown;
  const view = await get("view/task", { project, task });
  const waiting = view.dependents.filter(({ state }) => state === "OPEN" || state === "STUCK").map(({ id }) => id);
  const isWhole = view.dependents_total === view.dependents.length;
  if (!isWhole) waiting.push("…");
  const option = (value, text) => element("option", { value }, text);
  const choices = element(
    "select",
    { name: "dependents" },
    option("stop", "Stop them until I retry them"),
    option("drop", "Drop them, and all tasks after them"),
    option("continue", "Let them continue without its work"),
  );
  askText("drop", shown, {
    title: `Drop ${task}?`,
    about: "The task leaves the board. To bring it back later, retry it.",
    label: "Reason (optional)",
    more: waiting.length > 0 && field("Tasks that wait for it", choices, waiting.join(", ")),
    fixed: { shown_dependents: isWhole ? waiting : null },
    submit: "Drop task",
    isDanger: true,
  });
}

function revert(shown) {
  const about = "Its changes are undone by a new task, which is checked and merged like any other. Later work stays.";
  askText("revert", shown, {
    title: `Revert ${shown.task}?`,
    about,
    label: "Reason (optional)",
    submit: "Revert task",
    isDanger: true,
  });
}

function followUp(shown) {
  askText("follow-up", shown, {
    title: `Ask for a follow-up to ${shown.task}`,
    about: "This work stays merged. A new task is added, with your text and this task's summary and findings.",
    label: "What should be done?",
    member: "text",
    submit: "Add follow-up",
  });
}

/** Lets the user overrule the verdict on a criterion of the brief `task`. */
export function markUnmet({ project, task, seen }, { id, text }) {
  const input = element("textarea", { name: "reason", rows: 3, required: true });
  formDialog({
    title: "This criterion is not met",
    draft: new Draft(project, task, `unmet-${id}`),
    body: [
      element("p", {}, text),
      field("What did you see?", input, "The council plans more work, and its next verifier gets your reason."),
    ],
    submit: "Plan it again",
    onSubmit: ({ reason }) => send("unmet", { task, seen, criterion: id, reason }),
  });
}

// --- the project -----------------------------------------------------------------------------------------------------

function pause() {
  const choice = (value, label, hint) =>
    element(
      "label",
      { class: "form-choice" },
      element("input", { type: "radio", name: "when", value, checked: value === "finish" }),
      label,
      element("small", {}, hint),
    );
  const body = [
    element(
      "p",
      { class: "muted" },
      "No new attempt begins until you resume. You can still review, and accepted work is still merged.",
    ),
    choice("finish", "Let running attempts finish", "They submit their work as usual."),
    choice("now", "Stop running attempts now", "Their work is saved, and they do not count as failed attempts."),
  ];
  dialog({
    title: "Pause all agents",
    body,
    submit: "Pause",
    onSubmit: (data) => send("pause", { now: data.get("when") === "now" }),
  });
}

function resume({ seen }) {
  return send("resume", { seen });
}

async function budgets({ project }) {
  const usage = await get("view/usage", { project, limit: 0 });
  const old = { day: usage.day_budget?.setting ?? "", task: usage.task_budget?.setting ?? "" };
  const input = (name) =>
    element("input", { type: "text", name, value: old[name], placeholder: "No limit", autocomplete: "off" });
  const body = [
    element(
      "p",
      { class: "muted" },
      "Write money as $5, tokens as 500k or 2M, or both as $5, 2M. For agents that report no cost, only a limit in tokens has an effect.",
    ),
    field("For each day", input("day"), "When this budget is spent, all agents wait until 00:00 UTC."),
    field("For each task", input("task"), "A task that has spent its budget waits for you."),
  ];
  const onSubmit = (values) => {
    const changed = Object.entries(values).filter(([name, text]) => text !== old[name]);
    const settings = Object.fromEntries(changed.map(([name, text]) => [name, text.trim() || "none"]));
    return changed.length > 0 && send("budgets", { seen: usage.seen, ...settings });
  };
  const draft = new Draft(project, null, "budgets");
  formDialog({ title: "Budgets", draft, body, submit: "Save", onSubmit, reopen: () => budgets({ project }) });
}
