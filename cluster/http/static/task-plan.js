// The plan of a goal: the agent's proposal as a graph and as a list that the user can edit, or the tasks that it added.
//
// Edits stay in the browser until the plan is accepted, and belong to the proposal that they were made on. The server
// validates them and lays them out.

import { hintFields, hintsIn, listIn, titleAndText } from "./actions.js";
import { Failed, post, sleep } from "./api.js";
import { briefSection, proposedCriteria } from "./brief.js";
import { element } from "./dom.js";
import { PLAN } from "./drafts.js";
import { plural, withCode } from "./format.js";
import { Draft, formDialog } from "./forms.js";
import { picture } from "./graph.js";
import { markdown } from "./markdown.js";
import { taskHref } from "./routes.js";
import { card, taskLink } from "./task-parts.js";
import { badge, button, dialog, empty, field, icon, notice, statusBadge, toast } from "./ui.js";

const RETRY_MS = 2_000;
const EDITED_ELSEWHERE = "The plan was edited in another tab, so nothing was done. Close this dialog to see it.";
const NEW_TASK = { id: "", title: "", text: "", after: [], priority: 2, labels: [], files: [] };

export class Plan {
  #page;
  #key;
  #edited = null; // the server's `view` of the edits that were stored as `text`
  #listening = new AbortController();
  #isLoading = false;

  constructor(page) {
    this.#page = page;
    this.#key = `${PLAN}${page.project}/${page.task}`;
    const drawEditsOfOtherTab = (event) => event.key === this.#key && page.draw();
    addEventListener("storage", drawEditsOfOtherTab, { signal: this.#listening.signal });
  }

  unmount() {
    this.#listening.abort();
  }

  /** Throws `Failed` unless the edits are still the `earlier` ones, with which a dialog was opened. */
  requireEdits(earlier) {
    if (this.isAwaited && !this.#page.isStale && JSON.stringify(earlier) !== JSON.stringify(this.edits))
      throw new Failed(409, { error: EDITED_ELSEWHERE });
  }

  /** Whether a proposal is on the screen, and waits for a verdict. */
  get isAwaited() {
    return this.#page.view?.card.state === "DONE" && Boolean(this.#page.submission?.proposal);
  }

  get isEditable() {
    return this.isAwaited && this.#page.can("approve") && !this.#page.isStale;
  }

  /** The user's tasks, or null if they have not edited the proposal on the screen. */
  get edits() {
    const stored = JSON.parse(localStorage.getItem(this.#key));
    const applies = this.#page.canAct && this.isAwaited && stored?.reviewed === this.#page.submission.reviewed;
    return applies ? stored.tasks : null;
  }

  /** The proposal on the screen, with the user's edits. Null while those are being loaded. */
  get shown() {
    const { edits } = this;
    if (!edits) return this.#page.submission?.proposal ?? null;
    if (JSON.stringify(edits) === this.#edited?.text) return this.#edited.view;
    this.#load(edits); // after a reload, or an edit in another tab
    return null;
  }

  forgetEdits() {
    localStorage.removeItem(this.#key);
    for (const key of Object.keys(localStorage)) if (key.includes(this.#draft("").key)) localStorage.removeItem(key);
  }

  draw() {
    const { view, submission, project } = this.#page;
    const { shown } = this;
    const summary =
      submission?.note &&
      element(
        "div",
        { class: "task-note", key: "note" },
        icon("agent"),
        element("div", { tabindex: 0 }, markdown(submission.note_body, 2)),
      );
    const added =
      view.goal.added.length > 0 &&
      card(
        `The plan has added ${plural(view.goal.added.length, "task")}`,
        element(
          "ul",
          { class: "plain task-list plan-added" },
          view.goal.added.map((link) =>
            element("li", { key: link.id }, taskLink(project, link), statusBadge(link.status)),
          ),
        ),
        { key: "added" },
      );
    if (!shown && this.edits) return element("p", { class: "muted" }, "Loading your edits…");
    const brief = view.goal.brief && briefSection(view.goal.brief, project);
    if (!shown) return added || brief ? [brief, summary, added] : noPlan(view);
    return [
      !this.isAwaited && notice("neutral", "This plan was not accepted. The next attempt starts from this plan."),
      summary,
      submission.criteria && proposedCriteria(submission.criteria),
      element("div", { key: "faults", role: "alert", class: "plan-faults" }, faults(shown)),
      shown.graph?.nodes.length > 1 && this.#graph(shown),
      this.#list(shown),
      brief,
      added,
    ];
  }

  // --- drawing -------------------------------------------------------------------------------------------------------

  #graph({ graph, items }) {
    const { root } = this.#page;
    const numbers = new Map(items.map(({ task }, index) => [task.id, index + 1]));
    const point = (id) => () => {
      for (const edge of root.querySelectorAll(".graph-edge"))
        edge.classList.toggle("near", [edge.dataset.from, edge.dataset.to].includes(id));
    };
    const box = ({ id, title }) =>
      element(
        "button",
        {
          type: "button",
          class: "graph-task",
          title,
          onclick: () => this.#focus(id),
          onpointerenter: point(id),
          onfocus: point(id),
          onpointerleave: point(null),
          onblur: point(null),
        },
        element("strong", {}, title),
        element("span", { class: "truncate small muted" }, `${numbers.get(id)}. ${id}`),
      );
    const drawn = picture(graph, box, "The proposed tasks from first to last. The list says what each task depends on.");
    drawn.classList.add("plan-graph");
    return drawn;
  }

  #list({ items }) {
    const extra = this.isEditable && [
      this.edits && badge("Edited", "accent"),
      this.edits && button("Undo my edits", { key: "undo", kind: "quiet small", onclick: () => this.#undo() }),
      button("Add to the plan", { key: "add", icon: "plus", kind: "small", onclick: () => this.#edit(NEW_TASK) }),
    ];
    const known = new Set(items.map(({ task }) => task.id));
    const list = element(
      "ol",
      { class: "plain task-list" },
      items.map((item, index) => this.#item(item, index + 1, known)),
    );
    return card(plural(items.length, "proposed task"), list, { extra, key: "proposal" });
  }

  #item({ task, body, badges }, number, known) {
    const dependency = (id) =>
      known.has(id)
        ? element("button", { type: "button", class: "plan-link mono", onclick: () => this.#focus(id) }, id)
        : element("a", { class: "mono", href: taskHref(this.#page.project, id) }, id);
    const action = (label, iconName, onclick) =>
      button(`${label} ${task.id}`, { icon: iconName, kind: "quiet small icon-only", onclick });
    const fact = (label, values) =>
      values.length > 0 && element("p", { class: "row small muted plan-fact", key: label }, label, values);
    return element(
      "li",
      { key: task.id, class: "plan-item", tabindex: -1, "data-id": task.id },
      element("span", { class: "count plan-number", "aria-hidden": true }, number),
      element(
        "div",
        { class: "row plan-title" },
        element("h3", {}, task.title),
        element("span", { class: "mono muted" }, task.id),
        badges.map((each) => statusBadge(each)),
      ),
      this.isEditable &&
        element(
          "div",
          { class: "plan-actions" },
          action("Edit", "edit", () => this.#edit(task)),
          action("Remove", "trash", (event) => event.detail > 1 || this.#remove(task)), // the next task moves up
        ),
      element(
        "div",
        { class: "stack plan-body" },
        body.length > 0 && markdown(body, 4),
        fact("Acceptance command", task.acceptance ? [element("code", { class: "task-written" }, task.acceptance)] : []),
        fact("After", task.after.map(dependency)),
        fact(
          "Files",
          task.files.map((path) => element("span", { class: "mono" }, path)),
        ),
      ),
    );
  }

  #focus(id) {
    const item = [...this.#page.root.querySelectorAll(".plan-item")].find((each) => each.dataset.id === id);
    item?.focus();
  }

  // --- editing -------------------------------------------------------------------------------------------------------

  #draft(id) {
    return new Draft(this.#page.project, this.#page.task, `proposed/${id}`);
  }

  #edit(old) {
    const tasks = tasksOf(this.shown);
    const { edits } = this;
    const { reviewed } = this.#page.submission;
    const input = (name, value) => element("input", { type: "text", name, value, autocomplete: "off" });
    const body = [
      ...titleAndText(old.title, old.text),
      dependencies(old, tasks),
      hintFields(old),
      element(
        "div",
        { class: "form-pair" },
        field("Id", input("id", old.id), !old.id && "If you leave it empty, it is made from the title."),
        field("Expected files", input("files", old.files.join(", ")), "Paths, with commas between them."),
      ),
    ];
    const onSubmit = async (values) => {
      this.requireEdits(edits);
      const after = Object.keys(values).flatMap((name) => (name.startsWith("after:") ? name.slice(6) : []));
      const id = values.id.trim() || old.id;
      if (id !== old.id && tasks.some((each) => each.id === id))
        throw new Failed(409, { error: `The plan already has a task ${id}. Choose another id.` });
      const { title, text, files } = values;
      const task = { id, title, text, after, files: listIn(files), ...hintsIn(values) };
      const renamed = (other) => ({ ...other, after: other.after.map((each) => (each === old.id ? id : each)) });
      const edited = old.id ? tasks.map((each) => (each.id === old.id ? task : renamed(each))) : [...tasks, task];
      await this.#store(edited, reviewed);
    };
    formDialog({
      title: old.id ? `Edit ${old.id}` : "Add a task to the plan",
      draft: this.#draft(`${reviewed}/${old.id}`),
      body,
      submit: old.id ? "Save" : "Add to the plan",
      isWide: true,
      onSubmit,
    });
  }

  /** Tasks that came after the removed one come after its dependencies instead, so the order of the rest stays. */
  async #remove(gone) {
    const tasks = tasksOf(this.shown);
    const place = tasks.findIndex((each) => each.id === gone.id);
    const inherit = (task) => ({ ...task, after: task.after.flatMap((id) => (id === gone.id ? gone.after : id)) });
    const rest = tasks.toSpliced(place, 1).map(inherit);
    try {
      await this.#store(rest, this.#page.submission.reviewed);
    } catch (failure) {
      if (!(failure instanceof Failed)) throw failure;
      return toast(failure.message, "bad");
    }
    toast(`Removed ${gone.id} from the plan.`, "neutral");
    this.#focus((rest[place] ?? rest.at(-1))?.id);
  }

  #undo() {
    const onSubmit = () => {
      this.forgetEdits();
      this.#page.draw();
    };
    const body = element("p", { class: "muted" }, "The plan goes back to what the agent proposed.");
    dialog({ title: "Undo all your edits?", body, submit: "Undo my edits", isDanger: true, onSubmit });
  }

  async #store(tasks, reviewed) {
    const view = await post("local/proposal", { tasks });
    this.#edited = { view, text: JSON.stringify(tasksOf(view)) };
    localStorage.setItem(this.#key, JSON.stringify({ reviewed, tasks: tasksOf(view) }));
    this.#page.draw();
  }

  async #load(tasks) {
    if (this.#isLoading) return;
    this.#isLoading = true;
    try {
      this.#edited = { view: await post("local/proposal", { tasks }), text: JSON.stringify(tasks) };
    } catch (failure) {
      if (!(failure instanceof Failed)) throw failure;
      await sleep(RETRY_MS);
    } finally {
      this.#isLoading = false;
    }
    if (!this.#listening.signal.aborted) this.#page.draw();
  }
}

function tasksOf(proposal) {
  return proposal.items.map((item) => item.task);
}

function noPlan({ card: { state }, goal }) {
  const then = goal.auto_accept ? "Its tasks then begin at once." : "No task begins before you accept it.";
  const title = state === "CLAIMED" ? "An agent is planning" : "No plan yet";
  return empty("graph", title, `An agent reads the repository, and proposes a plan. ${then}`);
}

function faults({ faults: found }) {
  const list = element(
    "ul",
    {},
    found.map((line) => element("li", {}, withCode(line))),
  );
  return found.length > 0 && notice("bad", element("strong", {}, "This plan cannot be accepted yet:"), list);
}

/** A box for each task that this one can come after. Those that come after it are left out, so there is no circle. */
function dependencies(task, tasks) {
  const later = new Set([task.id]);
  for (const id of later) for (const other of tasks) if (other.after.includes(id)) later.add(other.id);
  const titles = new Map(task.after.map((id) => [id, "on the board"]));
  for (const other of tasks) if (!later.has(other.id)) titles.set(other.id, other.title);
  const box = ([id, title]) =>
    element(
      "label",
      { class: "form-check" },
      element("input", { type: "checkbox", name: `after:${id}`, checked: task.after.includes(id) }),
      element("span", { class: "mono" }, id),
      element("span", { class: "truncate muted" }, title),
    );
  return (
    titles.size > 0 &&
    element(
      "fieldset",
      { class: "plan-dependencies" },
      element("legend", {}, "Depends on"),
      element("div", {}, [...titles].map(box)),
    )
  );
}
