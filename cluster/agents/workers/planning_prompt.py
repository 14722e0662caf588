"""Builds the prompt for an agent that plans for a goal. The rules at the top of prompts.py apply here too."""

import json
from collections.abc import Iterator, Sequence

from cluster.agents.councils.seats import LocalCouncilMember
from cluster.agents.interfaces import ShellAccess
from cluster.agents.policy.attempts.supervision import list_unread_messages
from cluster.agents.policy.plans import proposals
from cluster.agents.policy.plans.brief_plans import is_work_of_other_issue
from cluster.agents.policy.plans.new_projects import ECOSYSTEMS_BY_NAME
from cluster.agents.workers import background, brief_prompts, prompts, role_prompt
from cluster.agents.workers.discussion_prompt import NO_DISCUSSION, DiscussionPrompt
from cluster.common.text import to_one_line, to_short_line
from swoosh import limits
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import PRIORITY_LOWEST, PRIORITY_NORMAL, BoardTask, TaskState

REPORTED_ERRORS_MAX = 30
LISTED_TASKS_MAX = 100
"""The planning prompt lists up to this many unfinished tasks, and up to this many of the newest finished tasks."""

_PLANNING_INSTRUCTIONS = """\
The above is a goal. Do not carry it out: plan it. Read the repository in this folder, and split the goal into tasks.
Other agents will do them, several at a time. Each is told the goal and its own task, but not the rest of the plan. Each
task is reviewed and merged by itself. So make it small enough to review, let it leave the project working, and say in
it all that its agent must know. Propose as few tasks as the goal needs, and at most {most}.

Each task costs a run of a worker and a review. Tasks that run at the same time and change the same part of a file, such
as an index, a list of exports or the end of a test file, conflict. Each conflict costs another run, and often a review.
So give such a file to one task, order the tasks with `after`, or join them. New entries in a changelog, and lock
files, are merged automatically, so any task may add those. Put tests into the task with their code, since a task whose
tests fail cannot be merged.

Write the plan into the file {file} in this folder. Whatever else you change here is thrown away. Its form is:

{example}

- `id`: a short name of a-z, 0-9 and hyphens.
- `acceptance`: how a reviewer can tell that the task is done. Every task needs at least one criterion.
- `acceptance_command` (optional): one line of shell that fails now, and succeeds once the task is done. It runs at the
  top of the repository if a person accepts it. It proves most if it tries the new behaviour directly, without test
  files that the task itself writes.
- `after`: the tasks that must be merged first, of this plan or on the board. Name only those that it really needs.
- `priority`: from 0 (most urgent) to {lowest}; {normal} is normal.
- `files`: the files or folders that it will probably touch, as paths from the top of the repository."""
_NEW_PROJECT_INSTRUCTIONS = f"""\
Only if the repository has no code yet and the goal needs some, name its `ecosystem` beside `tasks`, as one of these:
{", ".join(ECOSYSTEMS_BY_NAME)}.
The agents may then run its usual tools too, unless an outsider wrote the goal. Let the first task set up the project
with a first test. All others wait for it."""
_CLOSING_INSTRUCTIONS = """\
End with a short summary of the plan for the person who reviews it.
If you cannot plan this, end with the line `GIVING UP: ` and the reason.
If you cannot go on without a decision that only a person can make, end with the line `QUESTION: ` and your question."""


def build_planning_prompt(
    name: str,
    board: BoardSnapshot,
    label_sets: Sequence[Sequence[str]],
    shell: ShellAccess,
    follow_up: prompts.FollowUpRun | None,
    faults: Sequence[str],
    member: LocalCouncilMember | None = None,
    discussion: DiscussionPrompt = NO_DISCUSSION,
) -> prompts.AgentPrompt:
    """Build the prompt that asks an agent to plan the tasks for the goal ``name``.

    ``faults`` are the errors in the proposal that the previous run wrote. A follow-up run gets the whole prompt again,
    since the agent may remember nothing.
    """
    task = board.tasks[name]
    example = dict(proposals.EXAMPLE_PROPOSED_TASK)
    fields = [_format_label_instructions(label_sets)]
    if member and board.council:
        example["role"] = board.council.members[-1].role
        fields.insert(0, role_prompt.format_role_field_instructions(member, board.council))
    plan: dict[str, object] = {"tasks": [example]}
    if task.brief:
        example["criteria"] = [brief_prompts.EXAMPLE_CRITERION["id"]]
        plan = {"criteria": [brief_prompts.EXAMPLE_CRITERION], **plan}
    job = _PLANNING_INSTRUCTIONS.format(
        most=limits.PROPOSED_TASKS_MAX,
        file=proposals.PROPOSAL_JSON_FILE,
        example=json.dumps(plan),
        lowest=PRIORITY_LOWEST,
        normal=PRIORITY_NORMAL,
    )
    parts = [
        prompts.describe_task_with_history(task, discussion).rstrip(),
        *background.format_project_wide_answers(board.rules, task),
        *role_prompt.format_planner_role_paragraphs(member),
        "\n".join((job, *fields)),
        *(brief_prompts.format_criteria_paragraphs(task, board) if task.brief else ()),
        *_format_project_context(name, board, shell),
        *_format_earlier_proposal(task),
        *format_follow_up_run_paragraphs(task, follow_up, faults, "plan"),
        _CLOSING_INSTRUCTIONS,
    ]
    return prompts.AgentPrompt("\n\n".join(parts) + "\n", brief_prompts.build_revision_attachments(task))


def _format_label_instructions(label_sets: Sequence[Sequence[str]]) -> str:
    if not label_sets:
        return "- Give no labels, since no agent has any."
    present = "; ".join(to_one_line(json.dumps(list(each), ensure_ascii=False)) for each in label_sets)
    return (
        "- `labels`: only an agent with all of them may take the task; any agent may take one without. The agents that"
        f" are there have these: {present}"
    )


def _format_project_context(name: str, board: BoardSnapshot, shell: ShellAccess) -> Iterator[str]:
    """Yield paragraphs about the tasks on the board, and about the check. Leave out titles that strangers wrote."""
    foreign = [
        each for each in board.unfinished if is_work_of_other_issue(board.tasks[each], board.tasks[name], board.tasks)
    ]
    unfinished = [other for other in board.unfinished if other != name and other not in foreign][:LISTED_TASKS_MAX]
    finished = [other for other, task in board.tasks.items() if task.is_finished and not task.removed][
        -LISTED_TASKS_MAX:
    ]
    if lines := [_format_task_line(other, board.tasks[other], name) for other in (*unfinished, *finished)]:
        more = len(board.tasks) - 1 - len(lines) - len(foreign)
        yield "The board has these tasks. Do not plan their work again, and do not use their ids:"
        omitted = [f"- and {more:,} more"] if more else []
        yield "\n".join([*lines, *omitted])
    if foreign:
        yield "These tasks are for other issues, and may never be done. Neither count on them nor wait for them:"
        yield "\n".join(_format_task_line(other, board.tasks[other], name) for other in foreign[:LISTED_TASKS_MAX])
    if board.rules.check:
        yield f"The work of each task must pass this check before it is merged: `{board.rules.check}`"
    else:
        yield _NEW_PROJECT_INSTRUCTIONS
    if shell in (ShellAccess.NONE, ShellAccess.CHECK):
        yield "Use your tools for reading and searching files. You need not run any program."


def _format_task_line(name: str, task: BoardTask, goal: str) -> str:
    if task.state == TaskState.DROPPED:
        state = "dropped"
    elif task.is_finished:
        state = "finished"
    else:
        state = "unfinished"
    return f"- {name} ({state})" + (
        "" if task.outside and task.part_of != goal else f": {to_short_line(task.title, 100)}"
    )


def _format_earlier_proposal(task: BoardTask) -> Iterator[str]:
    if task.goal and task.goal.proposal:
        yield (
            "This plan was proposed earlier, and was not accepted. Change it as the reasons above ask, keep the rest,"
            " and write the whole new plan:"
        )
        yield proposals.format_proposal_json(task.goal.proposal)


def format_follow_up_run_paragraphs(
    task: BoardTask, follow_up: prompts.FollowUpRun | None, faults: Sequence[str], result: str
) -> Iterator[str]:
    """Yield what is new in a further run for the ``result``, which is a plan or a verification."""
    if follow_up is None:
        return
    yield f"You have already worked on this {result}, and the folder is as you left it."
    if follow_up.ending:
        yield f"You ended with: {to_one_line(follow_up.ending.reason)}"
    if faults:
        yield f"Your {result} is not valid yet. Correct these errors in the file:"
        yield "\n".join(f"- {to_one_line(fault)}" for fault in faults[:REPORTED_ERRORS_MAX])
    if messages := list_unread_messages(task, follow_up.read):
        yield prompts.format_new_messages(messages)
        yield f"That is new to you. Act on it, and keep what is still right of your {result}."
