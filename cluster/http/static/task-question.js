// The card in which the user answers what an agent asks: a question, or a request for a permission.

import { element } from "./dom.js";
import { Draft, answerForm, requestForm } from "./forms.js";
import { markdown } from "./markdown.js";
import { cardBody, output, written } from "./task-parts.js";
import { button, icon } from "./ui.js";

export class Question {
  #page;
  #request = null; // the last one that was shown

  constructor(page) {
    this.#page = page;
  }

  card() {
    const { request, question, question_body, card: task } = this.#page.view;
    if (!request && !question) return this.#unsentAnswer();
    this.#request = request;
    const title = `${task.agent ?? "The agent"} asks${request?.kind === "permission" ? " for permission" : ""}`;
    return this.#frame(
      title,
      question_body.length > 0 ? markdown(question_body) : written(request?.text),
      request?.detail && output(request.detail),
    );
  }

  /** If the question goes away while the user writes, their text stays in its field until they discard it. */
  #unsentAnswer() {
    const page = this.#page;
    const draft = new Draft(page.project, page.task, "answer");
    if (!page.canAct || !draft.exists || page.root.querySelector(".task-question [aria-busy]")) return null;
    if (this.#request?.choices.length > 0) this.#request = null;
    const discard = () => {
      draft.clear();
      page.draw();
    };
    const told = element(
      "p",
      { class: "row muted" },
      "Your text was not sent.",
      button("Discard it", { kind: "small", onclick: discard }),
    );
    return this.#frame("The agent no longer waits for an answer", told);
  }

  #frame(title, ...content) {
    const { project, task, canAct } = this.#page;
    const form =
      canAct &&
      (this.#request ? requestForm({ project, task, request: this.#request }) : answerForm({ project, task }));
    return element(
      "section",
      { class: "card task-question", key: "question" },
      cardBody(element("h2", {}, icon("question", "warn"), ` ${title}`), content, form),
    );
  }
}
