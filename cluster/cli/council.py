"""``swoosh council``: sign votes as an elector, and turn votes into a proposal.

The command computes the hash of the member set itself, from the claims in the cluster, and shows the members before it
uses the key. A vote may be passed on in any way: it is valid only for one election and one member set.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

import click
import msgspec

from cluster.cli.connection import Connection, connected
from cluster.cli.errors import UNKNOWN_EXIT
from cluster.cli.hmmm import hand_in
from cluster.cli.messages import fail, say
from cluster.cli.options import Command, yes_option
from cluster.cli.project_options import key_option, project_option
from cluster.cli.propose import Step, signs
from cluster.cli.queries import state_of
from cluster.providers.hmmm_votes import VOTE, build_certificate_inputs, is_signed, parse_message
from cluster.runtime.clock import SystemClock
from swoosh import canonical
from swoosh.client import Client, Key
from swoosh.client.answers import State
from swoosh.errors import Malformed
from swoosh.outcome import Refused
from swoosh.principal import normalise
from swoosh.proposal import CLUSTER
from swoosh.quorum import APPROVE, EJECT, Vote
from swoosh.regions.council import Poll, poll
from swoosh.state import Council, Identity


@click.group()
def council() -> None:
    """Elect a council (a team of agents with fixed roles), or remove members."""


def _motion(command: Command) -> Command:
    """--motion and --project."""
    option = click.option(
        "--motion", default=APPROVE, show_default=True, help="What is voted on: approve, eject:ROLE, or reelect."
    )
    return option(project_option(command))


@council.command(epilog="Example: swoosh council vote --project atlas --key elector.pem --post")
@_motion
@click.option(
    "--out", "--to", "to", type=click.Path(dir_okay=False, path_type=Path), help="Write the vote here, not to stdout."
)
@click.option("--post", is_flag=True, help="Send the vote to the cluster's leader instead.")
@yes_option
@key_option("An elector's key")
@connected
def vote(connection: Connection, motion: str, project: str, to: Path | None, post: bool, yes: bool, key: Key) -> None:
    """Sign a vote as an elector.

    You can vote to approve the agents that have claimed the roles, to eject the member who has ROLE, or to elect the
    whole council again. The vote is a message in JSON. Pass it to `swoosh council certify`, or to POST /hmmm/messages
    of any node.
    """
    asked = _asked(connection, project, motion)
    if key.principal not in asked.poll.electors:
        fail(f"{key.principal} is not an elector of election {asked.poll.election} of {project}")
    _show(asked.poll)
    if not yes:
        click.confirm(f"Sign {motion}?", abort=True, err=True)
    message = asked.message(key)
    if post:
        _, became, reason = connection.ask(lambda client: hand_in(client, message))
        say(f"{became}: {reason}")
        if became == "unknown":
            fail("the leader may or may not have the vote; send it again", UNKNOWN_EXIT)
        if became == "refused":
            fail("the leader did not accept the vote")
    elif to is not None:
        to.write_bytes(message + b"\n")
        say(f"The vote is in {to}.")
    else:
        click.echo(message)


@signs(
    council,
    "The key of a proposer or operator",
    epilog="Example: swoosh council certify --project atlas --key operator.pem",
)
@_motion
@click.argument("files", nargs=-1, type=click.Path(exists=True, dir_okay=False, allow_dash=True))
@click.option("--reason", default="", help="The reason to record, for eject:ROLE and reelect.")
def certify(connection: Connection, motion: str, project: str, files: tuple[str, ...], reason: str) -> Step:
    """Count the votes, and propose what they decide.

    It checks the votes in FILES (one on each line; - is standard input), or those that the leader has collected, and
    shows which are missing.

    Exit 1 if there are too few votes; otherwise as `swoosh propose`.
    """
    if motion != APPROVE and not reason:
        raise click.UsageError(f"--reason: say why {motion}")
    asked = _asked(connection, project, motion)
    votes = list(_votes(_lines(files))) if files else _gathered(connection, project, motion)
    _show(asked.poll)
    good = asked.good(votes)
    for name in asked.poll.electors:
        if name not in good:
            say(f"  no vote of {name}")
    if len(good) < asked.poll.threshold:
        fail(f"{len(good)} of {len(asked.poll.electors)} electors voted; {asked.poll.threshold} are needed")
    return _result(asked.poll, list(good.values()), reason)


# --- what is voted on -------------------------------------------------------------------------------------------------


class Asked(NamedTuple):
    """The question that electors vote on, in one cluster."""

    cluster_id: str
    poll: Poll

    def message(self, key: Key) -> bytes:
        """The elector's vote, as a message."""
        asked = self.poll
        ballot = {
            "cluster_id": self.cluster_id,
            "project": asked.project,
            "election": asked.election,
            "member_set_hash": asked.member_set_hash,
            "vote": asked.motion,
        }
        signature = key.sign_vote(self.cluster_id, asked.project, asked.election, asked.member_set_hash, asked.motion)
        now = datetime.fromtimestamp(SystemClock().wall_us() // 1_000_000, UTC)
        data = {**ballot, "voter": key.principal, "signature": signature}
        return canonical.encode({"type": VOTE, "from": key.principal, "timestamp": now.isoformat(), "data": data})

    def good(self, votes: Iterable[Vote]) -> dict[str, Vote]:
        """The valid votes, by voter. For each of the others, a message says why it does not count."""
        found: dict[str, Vote] = {}
        for each in votes:
            fault = self._fault(each)
            if fault is None:
                found[normalise(each.voter)] = each
            else:
                say(f"  not counted, {each.voter}: {fault}")
        return found

    def _fault(self, vote: Vote) -> str | None:
        if (vote.cluster_id, vote.project, vote.vote) != (self.cluster_id, self.poll.project, self.poll.motion):
            return f"it is for {vote.vote} in {vote.project} of {vote.cluster_id}"
        objection = self.poll.objection(vote)
        if objection is not None:
            return objection.reasons[0]
        return None if is_signed(vote) else "the signature is not the voter's over this ballot"


def _asked(connection: Connection, project: str, motion: str) -> Asked:
    """Work out the question from the cluster's election, claims and identities."""

    async def read(client: Client) -> tuple[str, State, State]:
        identities, held = await state_of(client, CLUSTER, "Identities"), await state_of(client, project, "Council")
        return (await client.health())["cluster_id"], identities, held

    cluster_id, identities, held = connection.ask(read)
    known = msgspec.convert(identities.projection["Identities"]["Entries"], dict[str, Identity])
    region = msgspec.convert(held.projection["Council"], Council)
    found = poll(project, region, motion, known.get)
    if isinstance(found, Refused):
        fail(found.reasons[0])
    if motion != APPROVE and found.member_set_hash != region.member_set_hash:
        fail(f"the cluster says that {region.member_set_hash} is seated; its members hash to {found.member_set_hash}")
    return Asked(cluster_id, found)


def _show(asked: Poll) -> None:
    """Show the members that the motion concerns, and the hash computed here."""
    say(f"{asked.motion} in election {asked.election} of {asked.project}, about {asked.member_set_hash or 'nothing'}:")
    for member in asked.members:
        say(f"  {member.role}: {member.agent}, {member.principal}")
    for role in asked.lacking:
        say(f"  {role}: not claimed yet, so it cannot be filled")


# --- votes ------------------------------------------------------------------------------------------------------------


def _lines(files: Iterable[str]) -> Iterator[bytes]:
    for name in files:
        with click.open_file(name, "rb") as file:
            yield from (line for line in file.read().splitlines() if line.strip())


def _votes(lines: Iterable[bytes]) -> Iterator[Vote]:
    """The votes among the messages, one a line. Other messages are skipped."""
    for line in lines:
        try:
            found = parse_message(canonical.parse(line, "message"))
        except Malformed as error:
            say(f"  not counted: {error}")
            continue
        if isinstance(found, Vote):
            yield found


def _gathered(connection: Connection, project: str, motion: str) -> list[Vote]:
    answer = connection.ask(lambda client: client.get("/council/votes", project=project))
    votes = msgspec.convert(answer["votes"], list[Vote])
    return [each for each in votes if each.vote == motion]


def _result(asked: Poll, votes: list[Vote], reason: str) -> Step:
    """The result as a step. The idempotency key names the election, so a repeated proposal changes nothing."""
    about: dict[str, Any] = {"threshold": asked.threshold} if asked.motion == APPROVE else {"reason": reason}
    if asked.motion.startswith(EJECT):
        about["role"] = asked.motion.removeprefix(EJECT)
    inputs = {**build_certificate_inputs(asked, votes), **about}
    return Step(asked.transition, inputs, asked.project, idem_key=f"certify:{asked.transition}:{asked.election}")
