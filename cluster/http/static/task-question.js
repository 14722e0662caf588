// The cards in which the user answers what an agent asks: a question, or a request for a permission.

import { element } from "./dom.js";
import { answerForm, begunQuestions, questionKey, unsentAnswerNote } from "./forms.js";
import { markdown } from "./markdown.js";
import { cardBody, output, written } from "./task-parts.js";
import { icon } from "./ui.js";

/** If a question goes away while the user writes, its card stays with their text until they discard it. */
export function questionCards(page) {
  const { project, task, canAct } = page;
  const { request, question: asked, question_body: body, seen, card } = page.view;
  const current = (request || asked) && { task, title: card.title, seen, text: request?.text ?? asked, request };
  const isGone = (each) => each.task === task && !(current && questionKey(each) === questionKey(current));
  const unsent = (each) =>
    frame(page, each, "The agent no longer waits for an answer", [
      written(each.text),
      unsentAnswerNote(project, each, () => page.draw()),
    ]);
  return [
    canAct && begunQuestions(project).filter(isGone).map(unsent),
    current &&
      frame(page, current, `${card.agent ?? "The agent"} asks${request?.kind === "permission" ? " for permission" : ""}`, [
        body.length > 0 ? markdown(body) : written(request?.text),
        request?.detail && output(request.detail),
      ]),
  ];
}

function frame({ project, canAct }, question, title, content) {
  return element(
    "section",
    { class: "card task-question", key: questionKey(question) },
    cardBody(element("h2", {}, icon("question", "warn"), ` ${title}`), content, canAct && answerForm(project, question)),
  );
}
