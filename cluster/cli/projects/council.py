"""Implements ``swoosh council``, which signs an elector's votes and turns votes into a proposal.

The command computes the hash of the council's member set itself, from the role claims in the cluster, and shows the
members before it signs anything. A vote may be passed on in any way, since it is valid only for one election and one
member set.
"""

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

import click
import msgspec

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import UNKNOWN_OUTCOME_EXIT_CODE
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import CommandFunction, yes_option
from cluster.cli.common.output_files import OutputFile, OutputKind
from cluster.cli.common.project_options import create_key_option, project_option
from cluster.cli.common.queries import fetch_state_or_exit
from cluster.cli.common.questions import confirm_or_abort
from cluster.cli.projects.hmmm import submit_hmmm_message
from cluster.cli.projects.propose import ProposalToSign, register_proposal_command
from cluster.providers.hmmm_votes import (
    VOTE_MESSAGE_TYPE,
    build_certificate_inputs,
    has_valid_vote_signature,
    parse_hmmm_message,
)
from cluster.runtime.clock import SystemClock
from swoosh import canonical
from swoosh.client import Client, Key
from swoosh.client.answers import State
from swoosh.errors import Malformed
from swoosh.outcome import Refused
from swoosh.principal import normalise
from swoosh.proposal import CLUSTER
from swoosh.quorum import APPROVE_MOTION, EJECT_MOTION_PREFIX, SubmittedVote
from swoosh.regions.council import CouncilPoll, build_council_poll
from swoosh.state import Council, Identity


@click.group()
def council() -> None:
    """Elect a council (a team of agents with fixed roles), or remove members."""


def _add_motion_options(command: CommandFunction) -> CommandFunction:
    """Add the options --motion and --project to a command."""
    option = click.option(
        "--motion", default=APPROVE_MOTION, show_default=True, help="What is voted on: approve, eject:ROLE, or reelect."
    )
    return option(project_option(command))


@council.command(epilog="Example: swoosh council vote --project atlas --key elector.pem --post")
@_add_motion_options
@click.option(
    "--out", type=OutputFile(OutputKind("vote", rb'{.*"swoosh\.vote\.')), help="Write the vote here, not to stdout."
)
@click.option("--post", is_flag=True, help="Send the vote to the cluster's leader instead.")
@yes_option
@create_key_option("An elector's key")
@add_connection_options
def vote(
    connection: CommandConnection, motion: str, project: str, out: Path | None, post: bool, yes: bool, key: Key
) -> None:
    """Sign a vote as an elector.

    You can vote to approve the agents that have claimed the roles, to eject the member who has ROLE, or to elect the
    whole council again. The vote is a message in JSON. Pass it to `swoosh council certify`, or to POST /hmmm/messages
    of any node.
    """
    asked = _fetch_council_poll(connection, project, motion)
    if key.principal not in asked.poll.electors:
        exit_with_error(f"{key.principal} is not an elector of election {asked.poll.election} of {project}")
    _print_poll(asked.poll)
    if not yes:
        confirm_or_abort(f"Sign {motion}?")
    message = asked.sign_vote_message(key)
    if post:
        _, became, reason = connection.run_with_client(lambda client: submit_hmmm_message(client, message))
        print_message(f"{became}: {reason}")
        if became == "unknown":
            exit_with_error("the leader may or may not have the vote; send it again", UNKNOWN_OUTCOME_EXIT_CODE)
        if became == "refused":
            exit_with_error("the leader did not accept the vote")
    elif out is not None:
        out.write_bytes(message + b"\n")
        print_message(f"The vote is in {out}.")
    else:
        click.echo(message)


@register_proposal_command(
    council,
    "The key of a proposer or operator",
    epilog="Example: swoosh council certify --project atlas --key operator.pem",
)
@_add_motion_options
@click.argument("files", nargs=-1, type=click.Path(exists=True, dir_okay=False, allow_dash=True))
@click.option("--reason", default="", help="The reason to record, for eject:ROLE and reelect.")
def certify(
    connection: CommandConnection, motion: str, project: str, files: tuple[str, ...], reason: str
) -> ProposalToSign:
    """Count the votes, and propose what they decide.

    It checks the votes in FILES (one on each line; - is standard input), or those that the leader has collected, and
    shows which are missing.

    Exit 1 if there are too few votes. Otherwise the exit codes are the same as for `swoosh propose`.
    """
    if motion != APPROVE_MOTION and not reason:
        raise click.UsageError(f"--reason: say why {motion}")
    asked = _fetch_council_poll(connection, project, motion)
    votes = (
        list(_parse_votes(_read_nonblank_lines(files)))
        if files
        else _fetch_collected_votes(connection, project, motion)
    )
    _print_poll(asked.poll)
    good = asked.select_valid_votes(votes)
    for name in asked.poll.electors:
        if name not in good:
            print_message(f"  no vote of {name}")
    if len(good) < asked.poll.threshold:
        exit_with_error(f"{len(good)} of {len(asked.poll.electors)} electors voted; {asked.poll.threshold} are needed")
    return _build_vote_result_proposal(asked.poll, list(good.values()), reason)


# --- what is voted on -------------------------------------------------------------------------------------------------


class CouncilPollInCluster(NamedTuple):
    """Holds a council poll and the id of its cluster. A poll is the question that electors vote on."""

    cluster_id: str
    poll: CouncilPoll

    def sign_vote_message(self, key: Key) -> bytes:
        """Sign an elector's vote, and encode it as a message."""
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
        return canonical.encode(
            {"type": VOTE_MESSAGE_TYPE, "from": key.principal, "timestamp": now.isoformat(), "data": data}
        )

    def select_valid_votes(self, votes: Iterable[SubmittedVote]) -> dict[str, SubmittedVote]:
        """Return the valid votes by voter. For each other vote, print why it does not count."""
        found: dict[str, SubmittedVote] = {}
        for each in votes:
            fault = self._explain_invalid_vote(each)
            if fault is None:
                found[normalise(each.voter)] = each
            else:
                print_message(f"  not counted, {each.voter}: {fault}")
        return found

    def _explain_invalid_vote(self, vote: SubmittedVote) -> str | None:
        if (vote.cluster_id, vote.project, vote.vote) != (self.cluster_id, self.poll.project, self.poll.motion):
            return f"it is for {vote.vote} in {vote.project} of {vote.cluster_id}"
        objection = self.poll.objection(vote)
        if objection is not None:
            return objection.reasons[0]
        return None if has_valid_vote_signature(vote) else "the signature is not the voter's over this ballot"


def _fetch_council_poll(connection: CommandConnection, project: str, motion: str) -> CouncilPollInCluster:
    """Build the poll in which electors vote on ``motion``.

    For that, fetch the project's council election, its role claims and the cluster's identities.
    """

    async def read(client: Client) -> tuple[str, State, State]:
        identities = await fetch_state_or_exit(client, CLUSTER, "Identities")
        held = await fetch_state_or_exit(client, project, "Council")
        return (await client.health())["cluster_id"], identities, held

    cluster_id, identities, held = connection.run_with_client(read)
    known = msgspec.convert(identities.projection["Identities"]["Entries"], dict[str, Identity])
    region = msgspec.convert(held.projection["Council"], Council)
    found = build_council_poll(project, region, motion, known.get)
    if isinstance(found, Refused):
        exit_with_error(found.reasons[0])
    if motion != APPROVE_MOTION and found.member_set_hash != region.member_set_hash:
        exit_with_error(
            f"the cluster says that {region.member_set_hash} is seated; its members hash to {found.member_set_hash}"
        )
    return CouncilPollInCluster(cluster_id, found)


def _print_poll(asked: CouncilPoll) -> None:
    """Print the motion of the poll ``asked``, the council members that it concerns, and the locally computed hash
    of the member set.
    """
    print_message(
        f"{asked.motion} in election {asked.election} of {asked.project}, about {asked.member_set_hash or 'nothing'}:"
    )
    for member in asked.members:
        print_message(f"  {member.role}: {member.agent}, {member.principal}")
    for role in asked.lacking:
        print_message(f"  {role}: not claimed yet, so it cannot be filled")


# --- votes ------------------------------------------------------------------------------------------------------------


def _read_nonblank_lines(files: Iterable[str]) -> Iterator[bytes]:
    for name in files:
        with click.open_file(name, "rb") as file:
            yield from (line for line in file.read().splitlines() if line.strip())


def _parse_votes(lines: Iterable[bytes]) -> Iterator[SubmittedVote]:
    """Parse one message per line, and yield the votes. Skip other messages."""
    for line in lines:
        try:
            found = parse_hmmm_message(canonical.parse(line, "message"))
        except Malformed as error:
            print_message(f"  not counted: {error}")
            continue
        if isinstance(found, SubmittedVote):
            yield found


def _fetch_collected_votes(connection: CommandConnection, project: str, motion: str) -> list[SubmittedVote]:
    answer = connection.run_with_client(lambda client: client.get("/council/votes", project=project))
    votes = msgspec.convert(answer["votes"], list[SubmittedVote])
    return [each for each in votes if each.vote == motion]


def _build_vote_result_proposal(asked: CouncilPoll, votes: list[SubmittedVote], reason: str) -> ProposalToSign:
    """Build the proposal that records the result of a council vote in the cluster.

    The proposal's idempotency key names the election, so sending it again changes nothing.
    """
    about: dict[str, Any] = {"threshold": asked.threshold} if asked.motion == APPROVE_MOTION else {"reason": reason}
    if asked.motion.startswith(EJECT_MOTION_PREFIX):
        about["role"] = asked.motion.removeprefix(EJECT_MOTION_PREFIX)
    inputs = {**build_certificate_inputs(asked, votes), **about}
    return ProposalToSign(
        asked.transition, inputs, asked.project, idem_key=f"certify:{asked.transition}:{asked.election}"
    )
