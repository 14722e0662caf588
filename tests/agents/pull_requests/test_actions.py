"""The actions that a person can send at a pull request. tests/cli/agents/test_actions.py has the other ways."""

from swoosh.client.tasks import Ending, Report
from tests.helpers.agents.merging import sure
from tests.helpers.agents.virtual_team import on_virtual_time
from tests.helpers.common.secrets import A20

TEXT = f"Use ghp_{A20}{A20[:16]} there"
KEPT = "Use [REDACTED] there"


def test_a_rejection_a_message_an_answer_and_a_retry_arrive_without_their_secret():
    async def story(team):
        await team.begin("parser")
        team.helper()
        number = (await team.deliver("parser")).number

        team.forge.review("grace", number, "request_changes", TEXT, [("parser", 1, TEXT)])
        await team.until_state("parser", "OPEN")
        verdict = team.task("parser").past_verdicts[-1]
        assert KEPT in verdict.reason and [each.text.partition("\n")[2] for each in verdict.comments] == [KEPT]

        team.forge.comment("grace", number, f"/swoosh {TEXT}")
        await team.until(lambda: team.task("parser").messages)
        (message,) = team.task("parser").messages
        assert KEPT in message.text and message.by == "github:grace"

        await team.claim("parser")
        sure(await team.worker.end_attempt("parser", Ending("question", "Which key?"), Report(2)))
        await team.until(lambda: "Which key?" in team.forge.comments(number)[-1][1])
        team.forge.comment("grace", number, f"/swoosh {TEXT}")
        await team.until_state("parser", "OPEN")
        assert team.task("parser").answers[-1].answer == KEPT

        sure(await team.operator.stop("parser", "wait"))
        await team.until(lambda: "No agent works on this" in team.forge.comments(number)[-1][1])
        team.forge.comment("grace", number, f"/swoosh retry Again. {TEXT}")
        await team.until_state("parser", "OPEN")
        assert f"Again. {KEPT}" in team.task("parser").reasons[-1]

    on_virtual_time(story)
