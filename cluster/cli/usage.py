"""``swoosh usage`` and ``swoosh budget``: what the agents have used, and how much they may use."""

from __future__ import annotations

from collections.abc import Iterator

import click

from cluster.agents.actions.project import SetBudgets
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.queue_status import elapsed
from cluster.agents.policy.status.usage import Used, budget_setting, budget_text, cost_warning, parse_budget
from cluster.agents.policy.text import counted
from cluster.agents.policy.views.slices import at_once
from cluster.agents.policy.views.source import Source
from cluster.agents.policy.views.usage import UsageView, task_budget, today, usage_view
from cluster.cli.acting import act
from cluster.cli.board import ask, now_ms
from cluster.cli.connection import Connection, connected
from cluster.cli.messages import say
from cluster.cli.output import print_json, print_table
from cluster.cli.project_options import key_option, project_option
from swoosh.client import Board, Key
from swoosh.state import Budget

ROWS = 10
_FIGURES = ("TOKENS", "COST", "ATTEMPTS", "TIME")


@click.command(epilog="Example: swoosh usage --by task")
@click.option("--by", type=click.Choice(["day", "agent", "task"]), help="Show only this table, with all of its rows.")
@project_option
@connected
def usage(connection: Connection, project: str, by: str | None) -> None:
    """Show the tokens, cost and time that the agents have used.

    The figures are those that the agents report. A figure that no agent reported is shown as unknown, and a sum with
    unknown parts is marked "at least". Days are in UTC. The JSON output has every task that has used something.
    """
    snapshot = ask(connection, lambda client: Board(client, project).snapshot())
    view = at_once(usage_view(Source(project, snapshot, now_ms()), limit=len(snapshot.board.tasks)))
    if connection.as_json:
        print_json(view)
        return
    if not view.total.attempts and not view.tasks:
        click.echo("No usage is recorded yet.")
        return
    click.echo("\n".join(_totals(view)))
    tables = {
        "day": [(each.day, each.used) for each in view.days],
        "agent": [(each.agent, each.used) for each in view.agents],
        "task": [(each.task.id, each.used) for each in view.tasks],
    }
    for kind in [by] if by else tables:
        rows = tables[kind] if by else tables[kind][:ROWS]
        earlier = [("(earlier attempts)", view.earlier)] if kind == "agent" and view.earlier else []
        click.echo()
        print_table((kind.upper(), *_FIGURES), (_row(name, figures) for name, figures in (*rows, *earlier)))
        if more := len(tables[kind]) - len(rows):
            click.echo(f"and {more:,} more; `swoosh usage --by {kind}` lists them")


def _totals(view: UsageView) -> Iterator[str]:
    yield f"In all: {view.total.text}, in {counted(view.total.attempts, 'attempt')}"
    yield f"Today:  {view.today.text}" + (f"; the budget is {view.day_budget.limit_text}" if view.day_budget else "")
    if view.day_budget and view.day_budget.warning:
        yield f"        {view.day_budget.warning}"


def _row(name: str, figures: Used) -> tuple[object, ...]:
    time = elapsed(figures.duration_ms) if figures.attempts else None
    return name, figures.tokens_text, figures.cost_text, figures.attempts, time


class BudgetType(click.ParamType[Budget]):
    """The value of an option that sets a budget."""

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
@key_option("Your key, to set a budget", required=False)
@connected
def budget(connection: Connection, project: str, key: Key | None, task: Budget | None, day: Budget | None) -> None:
    """Show or set how much the agents may use.

    An amount is money such as 5usd, tokens such as 500k or 2M, both as 5usd,2M, or none. A task that has spent its
    budget waits for you. When the day's budget is spent, all agents wait until 00:00 UTC.
    """
    if (task or day) and key is None:
        raise click.UsageError("setting a budget needs your key; give it with --key, or run this in your repository")
    if key and (task or day):
        act(
            connection,
            project,
            key,
            SetBudgets(*(None if each is None else budget_setting(each) for each in (task, day))),
        )
    source = Source(project, ask(connection, lambda client: Board(client, project).snapshot(), key), now_ms())
    rules, (_, day_use) = source.board.rules, today(source)
    if connection.as_json:
        print_json({"task": task_budget(rules), "day": day_use})
    else:
        click.echo(f"Each task: {budget_text(rules.task_budget)}")
        click.echo(f"Each day:  {budget_text(rules.day_budget)}" + (f"; used today: {day_use.text}" if day_use else ""))
    if why := task_wording.standstill(source.board, source.snapshot.usage, source.now_ms):
        say(f"{task_wording.capitalized(why)}; {task_wording.standstill_step(rules)}.")
    if warning := cost_warning(task, day) or (day_use and day_use.warning):
        say(warning)
