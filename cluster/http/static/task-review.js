// Reviewing a submission: the bar that stays at the bottom of its page, the two verdicts, and the way to the next one.
// For merged work, the bar offers a revert and a follow-up instead.
//
// A key only opens the dialog of a verdict, so no single key press gives one.

import { Failed } from "./api.js";
import { clearComments, onComments, pendingComments } from "./comments.js";
import { element } from "./dom.js";
import { plural, shortCommit, withCode } from "./format.js";
import { Draft, formDialog, send } from "./forms.js";
import { shortcuts } from "./keys.js";
import { followResult } from "./result.js";
import { projectHref, taskHref } from "./routes.js";
import { commentList } from "./task-history.js";
import { output } from "./task-parts.js";
import { button, dialog, field, icon, notice, toast } from "./ui.js";

const PUBLISHES = "The work is then pushed, and everybody who can read the remote can see it.";
const OUTDATED =
  "A newer submission has arrived, so this verdict was not recorded. Close this dialog and load the new one. Your text is kept.";

export class Review {
  #page;
  #removers;
  #merged = null; // the merged tasks that the user has not taken, in the order in which to read them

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
      ["R", "Revert merged work…", () => page.act("revert")],
      ["f", "Ask for a follow-up to merged work…", () => page.act("follow-up")],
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
    const { submission } = page;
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
    if (page.can("revert")) {
      this.#followMerged();
      return bar("neutral", this.#position("not taken yet"), this.#mergedButtons());
    }
    if (!page.can("approve")) return null;
    const comments = this.#comments().length;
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
      this.#position("to review"),
      element(
        "div",
        { class: "row push task-verdict-buttons", key: "verdicts" },
        page.can("allow-push") && button("Allow the push", { key: "allow-push", onclick: () => this.#allowPush() }),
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

  #mergedButtons() {
    const page = this.#page;
    return element(
      "div",
      { class: "row push task-verdict-buttons", key: "merged" },
      button("Revert", { kind: "danger", shortcut: "R", onclick: () => page.act("revert") }),
      button("Ask for a follow-up", { shortcut: "f", onclick: () => page.act("follow-up") }),
      this.#neighbour(1) && this.#list.at(-1) !== page.task
        ? button("Next", { kind: "primary", shortcut: "]", onclick: () => this.#go(this.#neighbour(1)) })
        : button("Back to the board", { href: projectHref(page.project) }),
    );
  }

  /** Once the list has this task, it stays as it is. A revert would otherwise send the reader back to its start. */
  #followMerged() {
    if (this.#merged) return;
    this.#merged = [];
    const reading = followResult(({ tasks }) => {
      this.#merged = tasks;
      if (tasks.includes(this.#page.task)) reading.stop();
      this.#page.draw();
    });
    this.#removers.push(reading.stop);
  }

  get #list() {
    return (this.#page.can("revert") ? this.#merged : this.#page.view?.to_review) ?? [];
  }

  /** Where this task is in the list, between the buttons that lead on. */
  #position(what) {
    const [place, total] = [this.#list.indexOf(this.#page.task), this.#list.length];
    const move = (label, iconName, step) =>
      button(label, { icon: iconName, kind: "quiet small icon-only", onclick: () => this.#go(this.#neighbour(step)) });
    return (
      this.#neighbour(1) &&
      element(
        "div",
        { class: "row task-queue", key: "queue" },
        move("Previous work to review", "arrow-left", -1),
        element("span", { class: "muted small" }, place < 0 ? `${total} more ${what}` : `${place + 1} of ${total} ${what}`),
        move("Next work to review", "arrow-right", 1),
      )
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
      this.#page.can("allow-push") && notice("warn", PUBLISHES),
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

  #allowPush() {
    if (!this.#mayJudge()) return;
    const { task, submission } = this.#page;
    const body = [
      element("p", { class: "muted" }, PUBLISHES, " It still needs your approval afterwards."),
      submission.holds.map((hold) => notice("warn", withCode(hold))),
    ];
    const onSubmit = () => send("allow-push", { task, commit: submission.reviewed, seen: submission.seen });
    closeOnTyping(dialog({ title: `Allow the push of ${task}?`, body, submit: "Allow the push", onSubmit }));
  }

  #acceptPlan() {
    const page = this.#page;
    const { submission, plan } = page;
    const { shown, edits } = plan;
    if (!shown || shown.faults.length > 0 || page.tab !== "plan") {
      if (page.tab === "plan" && shown) toast("Correct the plan first. Its errors are listed above it.", "warn");
      return location.assign(page.href("plan"));
    }
    const told = `You accept ${name(submission)}${edits ? " with your edits" : ""}.`;
    const tasks = shown.items.map((item) => item.task);
    const commands = tasks.map((task) => task.acceptance).filter(Boolean); // they count only if the approval has them
    const body = [
      element("p", { class: "muted" }, told, " Its tasks go on the board, and agents begin them."),
      commands.length > 0 && element("p", {}, "SWOOSH will run these acceptance commands, as it runs your check:"),
      commands.map(output),
    ];
    const onSubmit = async () => {
      plan.requireEdits(edits);
      await this.#judge("accept-plan", submission, { tasks: commands.length > 0 ? tasks : edits }, { stays: true });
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
      await send(verdict, { task: page.task, commit: submission.reviewed, seen: submission.seen, ...content });
    } catch (failure) {
      throw page.isStale && !failure.isOutage ? new Failed(failure.status, { error: OUTDATED }) : failure;
    }
    if (submission.commit) clearComments(page.project, page.task, submission.commit);
    if (page.root.isConnected) this.#go(next);
  }

  /** The task that waits for a review after this one (1) or before it (-1). The list goes round. */
  #neighbour(step) {
    const [{ task }, waiting] = [this.#page, this.#list];
    const place = waiting.indexOf(task);
    const found = place < 0 ? waiting[0] : waiting.at((place + step) % waiting.length);
    return found === task ? undefined : found;
  }

  #go(task) {
    if (task) location.assign(taskHref(this.#page.project, task, this.#page.can("revert") ? "changes" : null));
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
