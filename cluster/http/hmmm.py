"""Receives messages of the outside system HMMM at `POST /hmmm/messages`, and lists the council votes that the leader
has collected at `GET /council/votes`.

A node does not speak libp2p, so a bridge posts each message as its original JSON. The bridge may post to any node, and
may repeat a message. The leader collects the votes, and proposals are handled as in `POST /transition`. All other
messages are ignored, and the response says so.
"""

from aiohttp import web

from cluster.http import responses, transition
from cluster.http.authorisation import requires
from cluster.http.rate import get_client_address
from cluster.http.refused_credentials import record_refused_signer
from cluster.http.request import (
    NODE_APP_KEY,
    get_request_context,
    get_request_deadline,
    parse_project_parameter,
    read_body,
)
from cluster.http.responses import EarlyResponse
from cluster.providers import hmmm_votes
from cluster.providers.hmmm_votes import Tally
from cluster.security.permissions import Permission
from swoosh import canonical, limits
from swoosh.outcome import Refused
from swoosh.proposal import DEFAULT_PROJECT
from swoosh.quorum import SubmittedVote

routes = web.RouteTableDef()


@routes.post("/hmmm/messages")
@requires(Permission.SIGNED_BODY)
async def post_hmmm_message(request: web.Request) -> web.Response:
    """Handle one HMMM message: pass a vote to the leader, submit a proposal, and ignore any other type of message."""
    document = canonical.parse(await read_body(request, limits.BODY_BYTES_MAX, responses.JSON_MEDIA_TYPE))
    message = hmmm_votes.parse_hmmm_message(document)
    if message is None:
        reason = f"only {hmmm_votes.VOTE_MESSAGE_TYPE} and {hmmm_votes.PROPOSAL_MESSAGE_TYPE} change anything here"
        return responses.build_ok_response(
            {"success": True, "type": document["type"], "became": "ignored", "reason": reason}
        )
    if isinstance(message, SubmittedVote):
        return await _handle_vote(request, message)
    get_request_context(request).record_project_id(message.get("project", DEFAULT_PROJECT))
    [answer] = await transition.check_and_submit_proposals(request, [message])
    return responses.build_outcome_response(answer)


async def _handle_vote(request: web.Request, vote: SubmittedVote) -> web.Response:
    get_request_context(request).record_project_id(vote.project)
    tally = await _tally_votes_on_leader(request, vote.project, vote)
    return responses.build_ok_response(
        {
            "success": True,
            "type": hmmm_votes.VOTE_MESSAGE_TYPE,
            "became": tally.became,
            "project": tally.project,
            "election": vote.election,
            "vote": vote.vote,
            "votes": sum(each.vote == vote.vote for each in tally.votes),
            "threshold": tally.threshold,
        }
    )


@routes.get("/council/votes")
@requires(Permission.READ_PROJECT)
async def get_council_votes(request: web.Request) -> web.Response:
    """Respond with the votes that the leader has collected for a project's council, each as it was received.

    The collected votes are not part of the replicated state.
    """
    node = request.app[NODE_APP_KEY]
    polled = await _tally_votes_on_leader(request, parse_project_parameter(request), None)
    return responses.build_ok_response(
        {
            "project": polled.project,
            "election": polled.election,
            "threshold": polled.threshold,
            "electorate": polled.electorate,
            "votes": polled.votes,
            "node": node.config.node_id,
            "leader": node.raft.leader,
        }
    )


async def _tally_votes_on_leader(request: web.Request, project: str, vote: SubmittedVote | None) -> Tally:
    tally = await request.app[NODE_APP_KEY].submitter.send_vote_and_get_tally(
        project, vote, get_request_deadline(request)
    )
    if vote is not None and isinstance(tally, Refused):
        record_refused_signer(
            request.app[NODE_APP_KEY], {"signer": vote.voter}, tally.code, get_client_address(request)
        )
    if not isinstance(tally, Tally):
        raise EarlyResponse(tally)
    return tally
