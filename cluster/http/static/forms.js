// Forms that act in the user's name. What is typed into one is stored until it has been sent, so neither a live update
// nor a reload nor a restart of the server loses it.
//
// An action sends `seen`, the mark of what was on the screen when its form was made, and is refused if that has changed.

import { Failed, SignedOut, act } from "./api.js";
import { element, render } from "./dom.js";
import { DRAFT, ORIGIN, UNSETTLED } from "./drafts.js";
import { withCode } from "./format.js";
import { button, dialog, ignoreSecondClick, notice, toast } from "./ui.js";

const REPEAT_MS = 600_000; // later, the same input is a new action
const NO_ANSWER = "No answer came, so it is unknown whether this was done. Send it again: it will not be done twice.";

/** Does an action, and tells the user that it is done. Throws `Failed`.
 *
 * While its outcome is unknown, the same input is sent with the same idempotency key, also after a reload. */
export async function send(name, body) {
  const input = JSON.stringify([name, body]);
  const last = JSON.parse(sessionStorage.getItem(UNSETTLED));
  const key = last?.input === input && Date.now() - last.at < REPEAT_MS ? last.key : crypto.randomUUID();
  sessionStorage.setItem(UNSETTLED, JSON.stringify({ input, key, at: Date.now() }));
  try {
    const answer = await act(name, { ...body, idem_key: key });
    sessionStorage.removeItem(UNSETTLED);
    toast(answer.message);
    for (const warning of answer.warnings ?? []) toast(warning, "bad");
    return answer;
  } catch (failure) {
    if (!failure.isOutage) sessionStorage.removeItem(UNSETTLED);
    throw failure.status === 0 && !(failure instanceof SignedOut) ? new Failed(0, { error: NO_ANSWER }) : failure;
  }
}

/** Whether an action was refused because what it is about has changed since the user saw it. */
function isOutdated(failure) {
  return failure.body?.code === "SUBJECT_CHANGED";
}

/** The unsent text of one form, by the names of its fields. `subject` is stored with it. */
export class Draft {
  constructor(project, task, form, subject = null) {
    this.key = `${DRAFT}${project}/${task ?? ""}/${form}`;
    this.subject = subject;
  }

  /** What the text was written for: its `subject`, and the values with which the `fields` began. */
  get origin() {
    return JSON.parse(localStorage.getItem(ORIGIN + this.key)) ?? { subject: null, fields: {} };
  }

  get values() {
    return JSON.parse(localStorage.getItem(this.key)) ?? {};
  }

  get exists() {
    return Object.keys(this.values).length > 0;
  }

  /** Fills the fields of a form, and from now on stores those that differ from what they began with. Returns
   * `[field, value]` for each field that begins with another value than when the text was written. */
  attach(form) {
    const fields = [...form.querySelectorAll(":is(textarea, select, [type=text], [type=checkbox])[name]")];
    const property = (field) => (field.type === "checkbox" ? "checked" : "value");
    const read = () => fields.map((field) => [field.name, field[property(field)]]);
    const [first, stored, earlier] = [Object.fromEntries(read()), this.values, this.origin.fields];
    for (const field of fields) field[property(field)] = stored[field.name] ?? first[field.name];
    form.addEventListener("input", () => {
      const changed = read().filter(([name, value]) => value !== first[name]);
      if (changed.length === 0) return this.clear();
      localStorage.setItem(this.key, JSON.stringify(Object.fromEntries(changed)));
      localStorage.setItem(ORIGIN + this.key, JSON.stringify({ subject: this.subject, fields: first }));
    });
    const hasChanged = ({ name }) => name in earlier && earlier[name] !== first[name];
    return fields.filter(hasChanged).map((field) => [field, first[field.name]]);
  }

  clear() {
    localStorage.removeItem(this.key);
    localStorage.removeItem(ORIGIN + this.key);
  }
}

/** A `dialog` whose text is kept in a `draft`, also if it is cancelled. `onSubmit` gets the values as an object.
 *
 * If somebody else has changed the values meanwhile, `reopen` makes the dialog anew, which then shows their changes. */
export function formDialog({ draft, body, onSubmit, reopen = null, ...options }) {
  const discard = () => {
    draft.clear();
    form.reset();
    restored.remove();
    form.querySelector(".form-changes")?.remove();
    form.querySelector("input, textarea").focus();
  };
  const restored =
    draft.exists &&
    element(
      "p",
      { class: "row muted small" },
      "This is the text that you have not sent yet.",
      button("Discard it", { kind: "quiet small", onclick: discard }),
    );
  const submit = async (data) => {
    try {
      await onSubmit(Object.fromEntries([...data].map(([name, value]) => [name, value.replaceAll("\r\n", "\n")])));
    } catch (failure) {
      if (reopen && isOutdated(failure) && shown.open && draft.exists) return reopen();
      if (!shown.open) toast(failure.message, "bad");
      throw failure;
    }
    draft.clear();
  };
  const shown = dialog({ ...options, body: [body, restored], onSubmit: submit });
  const form = shown.querySelector("form");
  const changes = draft.attach(form);
  if (changes.length > 0) form.querySelector("h2").after(changesNotice(changes));
  return shown;
}

function changesNotice(changes) {
  const change = ([field, value]) => {
    const text = [...(field.options ?? [])].find((option) => option.value === value)?.text ?? String(value);
    return [
      element("p", {}, `${field.labels[0].firstChild.textContent || field.name} is now:`),
      element("pre", { class: "output", tabindex: 0 }, text || "(empty)"),
    ];
  };
  const told = "Somebody has changed this since you began. Your text is kept below, and is not saved yet.";
  const shown = notice("warn", element("strong", {}, told), changes.map(change));
  return element("div", { class: "form-changes", role: "alert" }, shown);
}

// --- forms within a page ---------------------------------------------------------------------------------------------

// A question is `{task, title, seen, text, request}`. `request` is set if its agent is still running.

/** A text that is the same for one question, and differs for the next. A mark begins with the question's hash. */
export function questionKey({ task, seen }) {
  return `${task}/${seen.split("-")[0]}`;
}

/** The questions of a project to which the user has begun an answer, and has neither sent nor discarded it. */
export function begunQuestions(project) {
  const keys = Object.keys(localStorage).filter((key) => key.startsWith(`${ORIGIN}${DRAFT}${project}/`));
  return keys.sort().flatMap((key) => JSON.parse(localStorage.getItem(key)).subject ?? []);
}

function answerDraft(project, question) {
  return new Draft(project, questionKey(question), "answer", question);
}

/** Says that an answer was not sent, because its question is gone. `redraw` is called once the text is discarded. */
export function unsentAnswerNote(project, question, redraw) {
  const onclick = () => {
    answerDraft(project, question).clear();
    redraw();
  };
  return element("p", { class: "row muted" }, "Your text was not sent.", button("Discard it", { kind: "small", onclick }));
}

/** The form for the answer to a question. The form and its text belong to that question, and never go to another. */
export function answerForm(project, question) {
  if (question.request) return requestForm(project, question);
  const { task, seen } = question;
  const forAll = element("input", { type: "checkbox" });
  const onSend = (text) => send("answer", { task, seen, text, for_all: forAll.checked });
  const extra = element("label", { class: "form-check muted" }, forAll, "Applies to all tasks");
  return answerField(project, question, { extra, onSend });
}

function answerField(project, question, options) {
  const words = { label: `Your answer about ${question.task}`, placeholder: "Your answer", submit: "Answer" };
  return textForm(answerDraft(project, question), { ...words, ...options });
}

/** The choices that a running agent offers, or a field if it offers none. */
function requestForm(project, question) {
  const { task, seen } = question;
  const { attempt, number, choices } = question.request;
  const onSend = (answer) => send("answer-request", { task, seen, attempt, number, answer });
  if (choices.length === 0) return answerField(project, question, { onSend });
  const choice = ({ id, label, allows }) =>
    button(label, { type: "submit", value: id, kind: "small", icon: allows && "check", onclick: ignoreSecondClick });
  return inlineForm(
    { key: questionKey(question), "aria-label": `Your answer about ${task}` },
    element("div", { class: "row" }, choices.map(choice)),
    (event) => onSend(event.submitter.value),
  );
}

/** The field for a message to the agent that works on a task, or to the next one. */
export function messageForm({ project, task }) {
  const onSend = (text) => send("message", { task, text });
  return textForm(new Draft(project, task, "message"), {
    label: "Message to the agent",
    placeholder: "Send the agent a message",
    submit: "Send",
    onSend,
  });
}

/** A field that grows with its text. Enter sends it, and Shift+Enter begins a new line. */
function textForm(draft, { label, placeholder, submit, extra = null, onSend }) {
  const onkeydown = (event) => {
    if (event.key === "Escape") field.blur();
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    form.requestSubmit();
  };
  const field = element("textarea", { name: "text", rows: 1, "aria-label": label, placeholder, onkeydown });
  const form = inlineForm(
    { key: draft.key },
    [element("div", { class: "form-line" }, field, button(submit, { type: "submit" })), extra],
    async () => {
      const text = field.value;
      if (!text.trim()) return field.focus();
      await onSend(text.trim());
      field.value = field.value.startsWith(text) ? field.value.slice(text.length) : field.value; // typing may have gone on
      field.dispatchEvent(new Event("input", { bubbles: true }));
    },
  );
  draft.attach(form);
  return form;
}

/** A form that `render` leaves alone. It sends one thing at a time, and shows a refusal below its controls. */
function inlineForm(attributes, controls, onSubmit) {
  const error = element("p", { class: "error", role: "alert" });
  const onsubmit = async (event) => {
    event.preventDefault();
    if (form.ariaBusy) return;
    form.ariaBusy = "true";
    render(error);
    try {
      await onSubmit(event);
    } catch (failure) {
      if (!(failure instanceof Failed)) throw failure;
      if (form.isConnected) render(error, withCode(failure.message));
      else toast(failure.message, "bad");
    } finally {
      form.ariaBusy = null;
    }
  };
  const form = element("form", { class: "form-inline", keep: true, onsubmit, ...attributes }, controls, error);
  return form;
}
