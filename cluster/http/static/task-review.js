// Reviewing a submission: the bar that stays at the bottom of its page, the two verdicts, and the way to the next one.
//
// A key only opens the dialog of a verdict, so no single key press gives one.

import { Failed } from "./api.js";
import { clearComments, onComments, pendingComments } from "./comments.js";
import { element } from "./dom.js";
import { plural, shortCommit, withCode } from "./format.js";
import { Draft, formDialog, send } from "./forms.js";
import { shortcuts } from "./keys.js";
import { taskHref } from "./routes.js";
import { commentList } from "./task-history.js";
import { button, dialog, field, icon, notice, toast } from "./ui.js";

const OUTDATED =
  "A newer submission has arrived, so this verdict was not recorded. Close this dialog and load the new one. Your text is kept.";

export class Review {
  #page;
  #removers;

  constructor(page) {
    this.#page = page;
    const moves = [
      ["]", "Next work to review", () => this.#go(this.#neighbour(1))],
      ["[", "Previous work to review", () => this.#go(this.#neighbour(-1))],
      ["L", "Load a newer submission", () => page.loadNewSubmission()],
    ];
    const verdicts = [
      ["a", "Approve…", () => this.#approve()],
      ["r", "Request changes…", () => this.#reject()],
      ["Ctrl+Enter", "Send the verdict in its dialog"],
    ];
    this.#removers = [
      shortcuts("Review", page.canAct ? [...verdicts, ...moves] : moves),
      onComments(() => page.draw()),
    ];
  }

  unmount() {
    for (const remove of this.#removers) remove();
  }

  bar() {
    const page = this.#page;
    const { view, submission } = page;
    const bar = (tone, ...children) =>
      element("section", { class: `row task-review tone-${tone}`, key: "review", "aria-label": "Review" }, children);
    if (page.isStale) {
      const news = [
        element("strong", {}, "A new submission has arrived."),
        submission && ` You still see ${name(submission)}.`,
      ];
      const load = button("Load the new submission", {
        key: "load",
        kind: "primary push",
        shortcut: "L",
        onclick: () => page.loadNewSubmission(),
      });
      return bar("warn", icon("alert", "warn"), element("p", { role: "alert", key: "news" }, news), load);
    }
    if (!page.can("approve")) return null;
    const [comments, place] = [this.#comments().length, view.to_review.indexOf(page.task)];
    const move = (label, iconName, step) =>
      button(label, { icon: iconName, kind: "quiet small icon-only", onclick: () => this.#go(this.#neighbour(step)) });
    const position = element(
      "span",
      { class: "muted small" },
      place < 0 ? `${view.to_review.length} more to review` : `${place + 1} of ${view.to_review.length} to review`,
    );
    return bar(
      "neutral",
      element(
        "span",
        { class: "task-fact task-reviewed" },
        icon(submission.proposal ? "graph" : "commit"),
        element("span", { class: "mono truncate" }, name(submission)),
      ),
      comments > 0 &&
        element("span", { class: "task-fact", key: "comments" }, icon("comment"), plural(comments, "pending comment")),
      this.#neighbour(1) &&
        element(
          "div",
          { class: "row task-queue", key: "queue" },
          move("Previous work to review", "arrow-left", -1),
          position,
          move("Next work to review", "arrow-right", 1),
        ),
      element(
        "div",
        { class: "row push task-verdict-buttons", key: "verdicts" },
        button("Request changes", {
          kind: comments > 0 ? "primary" : "",
          shortcut: "r",
          onclick: () => this.#reject(),
        }),
        button(submission.proposal ? "Accept" : "Approve", {
          icon: "check",
          kind: comments > 0 ? "" : "primary",
          shortcut: "a",
          onclick: () => this.#approve(),
        }),
      ),
    );
  }

  #comments() {
    const { project, task, submission } = this.#page;
    return submission?.commit ? pendingComments(project, task, submission.commit) : [];
  }

  #draft(verdict) {
    return new Draft(this.#page.project, this.#page.task, verdict);
  }

  #approve() {
    if (!this.#mayJudge()) return;
    const { task, submission } = this.#page;
    if (submission.proposal) return this.#acceptPlan();
    const comments = this.#comments().length;
    const consent = element("input", { type: "checkbox", required: true });
    const body = [
      element(
        "p",
        { class: "muted" },
        "You approve ",
        element("span", { class: "mono" }, name(submission)),
        submission.commit ? ". It goes to the merge queue." : ".",
      ),
      submission.holds.map((hold) => notice("warn", element("strong", {}, "Held for your approval. "), withCode(hold))),
      field("Note (optional)", element("textarea", { name: "reason", rows: 2 }), "Ctrl+Enter approves."),
      comments > 0 &&
        element(
          "label",
          { class: "form-choice" },
          consent,
          `Discard my ${plural(comments, "pending comment")}`,
          element("small", {}, "No agent reads comments on approved work."),
        ),
    ];
    const onSubmit = ({ reason }) => this.#judge("approve", submission, { reason });
    closeOnTyping(
      formDialog({ title: `Approve ${task}?`, draft: this.#draft("approve"), body, submit: "Approve", onSubmit }),
    );
  }

  #acceptPlan() {
    const page = this.#page;
    const { submission, plan } = page;
    const { shown, edits } = plan;
    if (!shown || shown.faults.length > 0 || page.tab !== "plan") {
      if (page.tab === "plan" && shown) toast("Correct the plan first. Its faults are listed above it.", "warn");
      return location.assign(page.href("plan"));
    }
    const told = `You accept ${name(submission)}${edits ? " with your edits" : ""}.`;
    const body = element("p", { class: "muted" }, told, " Its tasks go on the board, and agents begin them.");
    const onSubmit = async () => {
      await this.#judge("accept-plan", submission, { tasks: edits }, { stays: true });
      plan.forgetEdits();
    };
    const title = `Accept the plan of ${plural(shown.items.length, "task")}?`;
    closeOnTyping(dialog({ title, body, submit: "Accept the plan", onSubmit }));
  }

  #reject() {
    if (!this.#mayJudge()) return;
    const { task, submission } = this.#page;
    const comments = this.#comments();
    const summary = element("textarea", { name: "reason", rows: 4, required: comments.length === 0 });
    const body = [
      field(
        comments.length > 0 ? "Summary (optional)" : "What must change?",
        summary,
        "The next attempt gets this. Ctrl+Enter sends it.",
      ),
      this.#page.plan.edits && notice("warn", "The agent gets its own plan and your comments, but not your edits."),
      comments.length > 0 && [element("h3", {}, plural(comments.length, "comment")), commentList(comments)],
    ];
    const onSubmit = ({ reason }) => this.#judge("reject", submission, { reason, comments });
    formDialog({
      title: `Request changes to ${task}`,
      draft: this.#draft("reject"),
      body,
      submit: "Request changes",
      isWide: comments.length > 0,
      onSubmit,
    });
  }

  #mayJudge() {
    const page = this.#page;
    if (page.can("approve") && page.isStale) toast("Load the new submission first.", "warn");
    return page.can("approve") && !page.isStale;
  }

  /** Sends a verdict on the submission that was on the screen when its dialog opened. */
  async #judge(verdict, submission, content, { stays = false } = {}) {
    const page = this.#page;
    const next = stays ? null : this.#neighbour(1);
    try {
      await send(verdict, { task: page.task, commit: submission.reviewed, ...content });
    } catch (failure) {
      throw page.isStale && !failure.isOutage ? new Failed(failure.status, { error: OUTDATED }) : failure;
    }
    if (submission.commit) clearComments(page.project, page.task, submission.commit);
    if (page.root.isConnected) this.#go(next);
  }

  /** The task that waits for a review after this one (1) or before it (-1). The list goes round. */
  #neighbour(step) {
    const { view, task } = this.#page;
    const waiting = view?.to_review ?? [];
    const place = waiting.indexOf(task);
    const found = place < 0 ? waiting[0] : waiting.at((place + step) % waiting.length);
    return found === task ? undefined : found;
  }

  #go(task) {
    if (task) location.assign(taskHref(this.#page.project, task));
  }
}

/** Somebody who types a comment while no field has the focus presses "a" sooner or later, and Ctrl+Enter at the end.
 * That must not approve. So the dialog begins with the focus on its heading, where any further character closes it. */
function closeOnTyping(shown) {
  const heading = shown.querySelector("h2");
  heading.tabIndex = -1;
  heading.onkeydown = (event) => {
    if (event.key.length > 1 || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    shown.close();
  };
  heading.focus();
}

function name(submission) {
  return submission.commit ? shortCommit(submission.commit) : submission.evidence;
}
