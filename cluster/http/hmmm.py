"""Messages from HMMM: `POST /hmmm/messages`, and `GET /council/votes` for the votes the leader has collected.

A node does not speak libp2p. A bridge posts each message as the JSON it was sent as, to any node, as often as it likes.
Votes go to the leader's list; proposals are handled like `POST /transition`; all other messages are ignored, and the
answer says so.
"""

from __future__ import annotations

from aiohttp import web

from cluster.http import responses, transition
from cluster.http.request import NODE, about, deadline, project_of, read_body
from cluster.http.responses import Ended
from cluster.providers import hmmm_votes
from cluster.providers.hmmm_votes import Tally
from swoosh import canonical, limits
from swoosh.proposal import DEFAULT_PROJECT
from swoosh.quorum import Vote

routes = web.RouteTableDef()


@routes.post("/hmmm/messages")
async def post_message(request: web.Request) -> web.Response:
    """Handle one HMMM message."""
    document = canonical.parse(await read_body(request, limits.BODY_BYTES_MAX, responses.JSON))
    found = hmmm_votes.parse_message(document)
    if found is None:
        reason = f"only {hmmm_votes.VOTE} and {hmmm_votes.PROPOSAL} change anything here"
        return responses.ok({"success": True, "type": document["type"], "became": "ignored", "reason": reason})
    if isinstance(found, Vote):
        return await _vote(request, found)
    about(request, found.get("project", DEFAULT_PROJECT))
    [answer] = await transition.propose(request, [found])
    return responses.respond(answer)


async def _vote(request: web.Request, vote: Vote) -> web.Response:
    about(request, vote.project)
    polled = await _poll(request, vote.project, vote)
    return responses.ok(
        {
            "success": True,
            "type": hmmm_votes.VOTE,
            "became": polled.became,
            "project": polled.project,
            "election": vote.election,
            "vote": vote.vote,
            "votes": sum(each.vote == vote.vote for each in polled.votes),
            "threshold": polled.threshold,
        }
    )


@routes.get("/council/votes")
async def get_votes(request: web.Request) -> web.Response:
    """The votes collected for a project's council, each as it was received. They are not part of the state."""
    node = request.app[NODE]
    polled = await _poll(request, project_of(request), None)
    return responses.ok(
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


async def _poll(request: web.Request, project: str, vote: Vote | None) -> Tally:
    polled = await request.app[NODE].submitter.tally_votes(project, vote, deadline(request))
    if not isinstance(polled, Tally):
        raise Ended(polled)
    return polled
