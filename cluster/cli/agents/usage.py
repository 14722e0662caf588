"""Implements ``swoosh usage``, which shows the tokens, cost and time that the agents have used, and ``swoosh
budget``, which sets limits on that usage.
"""

from collections.abc import Callable, Iterator
from functools import partial

import click

from cluster.agents.actions.project import ChangeBudgets
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.queue_status import format_elapsed_time
from cluster.agents.policy.status.usage import (
    UsageSummary,
    format_budget_limit,
    format_budget_setting,
    parse_budget,
)
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.agents.policy.views.usage import UsageView, build_task_budget_view, build_usage_view, compute_todays_usage
from cluster.cli.agents.acting import perform_board_action_or_exit
from cluster.cli.agents.board import get_unix_time_ms, run_with_cluster_client
from cluster.cli.agents.project_choice import (
    all_projects_option,
    refuse_unused_default,
    run_for_all_projects,
    warn_of_unused_default,
)
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.messages import print_message
from cluster.cli.common.output import print_json, print_table
from cluster.cli.common.project_options import create_key_option, project_option
from cluster.common.slices import run_without_pauses
from cluster.common.text import format_count_with_noun
from swoosh.client import Board, Key
from swoosh.state import Budget

MAX_ROWS_PER_TABLE = 10
_USAGE_COLUMNS = ("TOKENS", "COST", "ATTEMPTS", "TIME")


@click.command(epilog="Example: swoosh usage --by task")
@click.option("--by", type=click.Choice(["day", "agent", "task"]), help="Show only this table, with all of its rows.")
@project_option
@all_projects_option
@add_connection_options
def usage(connection: CommandConnection, project: str, is_all: bool, by: str | None) -> None:
    """Show the tokens, cost and time that the agents have used.

    The figures are those that the agents report. A figure that no agent reported is shown as unknown, and a sum with
    unknown parts is marked "at least". Days are in UTC. The JSON output has every task that has used something.
    """
    if not is_all:
        warn_of_unused_default(connection)
    _report_projects(connection, None, project, partial(_report_usage, connection, by), is_all=is_all)


def _report_projects(
    connection: CommandConnection, key: Key | None, project: str, report: Callable[[str], object], *, is_all: bool
) -> None:
    """Report on one project or all. ``report`` prints a project's text, unless JSON is wanted, and returns its JSON."""
    documents: dict[str, object] = {}

    def report_project(name: str) -> None:
        if not connection.is_json_output:
            separator = "\n" if documents else ""
            click.echo(f"{separator}Project {name}:", err=not is_all)
        documents[name] = report(name)

    try:
        if is_all:
            run_for_all_projects(connection, key, report_project)
        else:
            report_project(project)
    finally:
        if connection.is_json_output and documents:
            print_json({"projects": documents} if is_all else documents[project])


def _report_usage(connection: CommandConnection, by: str | None, project: str) -> UsageView:
    snapshot = run_with_cluster_client(connection, lambda client: Board(client, project).snapshot())
    view = run_without_pauses(
        build_usage_view(BoardViewInputs(project, snapshot, get_unix_time_ms()), limit=len(snapshot.board.tasks))
    )
    if not connection.is_json_output:
        _print_usage(view, by)
    return view


def _print_usage(view: UsageView, by: str | None) -> None:
    if not view.total.attempts and not view.tasks:
        click.echo("No usage is recorded yet.")
        return
    click.echo("\n".join(_format_usage_totals(view)))
    tables = {
        "day": [(each.day, each.used) for each in view.days],
        "agent": [(each.agent, each.used) for each in view.agents],
        "task": [(each.task.id, each.used) for each in view.tasks],
    }
    for kind in [by] if by else tables:
        rows = tables[kind] if by else tables[kind][:MAX_ROWS_PER_TABLE]
        earlier = [("(earlier attempts)", view.earlier)] if kind == "agent" and view.earlier else []
        click.echo()
        print_table(
            (kind.upper(), *_USAGE_COLUMNS), (_build_usage_row(name, figures) for name, figures in (*rows, *earlier))
        )
        if more := len(tables[kind]) - len(rows):
            click.echo(f"and {more:,} more; `swoosh usage --by {kind}` lists them")


def _format_usage_totals(view: UsageView) -> Iterator[str]:
    yield f"Total:  {view.total.text}, in {format_count_with_noun(view.total.attempts, 'attempt')}"
    yield f"Today:  {view.today.text}" + (f"; the budget is {view.day_budget.limit_text}" if view.day_budget else "")
    if view.day_budget and view.day_budget.warning:
        yield f"        {view.day_budget.warning}"


def _build_usage_row(name: str, figures: UsageSummary) -> tuple[object, ...]:
    time = format_elapsed_time(figures.duration_ms) if figures.attempts else None
    return name, figures.tokens_text, figures.cost_text, figures.attempts, time


class BudgetType(click.ParamType[Budget]):
    """Parses the value of an option that sets a budget."""

    name = "amount"

    def convert(self, value: str | Budget, param: click.Parameter | None, ctx: click.Context | None) -> Budget:
        try:
            return value if isinstance(value, Budget) else parse_budget(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)


@click.command(epilog="Example: swoosh budget --task 2M --day 50usd")
@click.option("--task", type=BudgetType(), help="What each task may use, with all its attempts and reviews.")
@click.option("--day", type=BudgetType(), help="What all agents together may use on one day, in UTC.")
@project_option
@all_projects_option
@create_key_option("Your key, to set a budget", required=False)
@add_connection_options
def budget(
    connection: CommandConnection, project: str, is_all: bool, key: Key | None, task: Budget | None, day: Budget | None
) -> None:
    """Show or set how much the agents may use.

    An amount is money such as 5usd, tokens such as 500k or 2M, both as 5usd,2M, or none. A task that has spent its
    budget waits for you. When the day's budget is spent, all agents wait until 00:00 UTC.
    With --all, each project gets a budget of this size.
    """
    if (task or day) and key is None:
        raise click.UsageError("setting a budget needs your key; give it with --key, or run this in your repository")
    if not is_all and (task or day):
        refuse_unused_default(connection, key)
    elif not is_all:
        warn_of_unused_default(connection, key)
    _report_projects(
        connection, key, project, partial(_set_and_report_budgets, connection, key, task, day), is_all=is_all
    )


def _set_and_report_budgets(
    connection: CommandConnection, key: Key | None, task: Budget | None, day: Budget | None, project: str
) -> dict[str, object]:
    if key and (task or day):
        perform_board_action_or_exit(
            connection,
            project,
            key,
            ChangeBudgets(*(None if each is None else format_budget_setting(each) for each in (task, day))),
        )
        print_message(f"The budgets of the project {project} are set.")
    source = BoardViewInputs(
        project,
        run_with_cluster_client(connection, lambda client: Board(client, project).snapshot(), key),
        get_unix_time_ms(),
    )
    rules = source.board.rules
    (_, day_use) = compute_todays_usage(source)
    if not connection.is_json_output:
        click.echo(f"Each task: {format_budget_limit(rules.task_budget)}")
        day_line = f"Each day:  {format_budget_limit(rules.day_budget)}"
        if day_use:
            day_line += f"; used today: {'unknown' if day_use.percent is None else day_use.text}"
        click.echo(day_line)
    if why := task_wording.explain_pause_or_spent_budget(source.board, source.snapshot.usage, source.now_ms):
        print_message(
            f"{task_wording.capitalize_first_letter(why)}; "
            f"{task_wording.suggest_command_to_resume_agents(source.board)}."
        )
    if warning := day_use and day_use.warning:
        print_message(warning)
    return {"task": build_task_budget_view(rules), "day": day_use}
