"""A stand-in for GitLab. Its routes and members are those of GitLab's doc/api, without most of those that SWOOSH does
not read. As there, a comment within a minute of a change leaves the time of its issue or merge request as it is."""

import re
import zlib
from functools import partial
from urllib.parse import quote

from swoosh.state import ForgeKind
from tests.helpers.standins.forge_servers import server
from tests.helpers.standins.forge_servers.server import Answer, ForgeServer, ms_of, route

PROJECT_ID = 7
_ITEM = r"~/(issues|merge_requests)/(\d+)"
_ACCESS_LEVELS = {"guest": 10, "planner": 15, "reporter": 20, "developer": 30, "maintainer": 40, "owner": 50}
_EDITS = {"title": "changed title from **one** to **another**", "text": "changed the description"}
_VERDICTS = {"approve": "approved this merge request", "request_changes": "requested changes"}
_STATUSES = {"pending": "running", "success": "success", "failure": "failed", "cancelled": "canceled"}
_STATUSES |= {"timed_out": "failed", "no_runner": "failed", "waiting": "manual", "unapproved": "manual"}
time_of = partial(server.time_of, timespec="milliseconds")


def _user(name):
    name = name or "ghost"
    return {"id": zlib.crc32(name.encode()), "username": name, "state": "active"}


def _note(number, by, at_ms, body, *, system=False, **more):
    note = {"id": number, "author": _user(by), "created_at": time_of(at_ms), "body": body, "system": system}
    return note | {"updated_at": time_of(at_ms), "type": None, "internal": False} | more


def _train_note(entry):
    because = f" because {entry.text}. [Learn more](https://forge.example/help/ci/pipelines/merge_trains)."
    removed = f"removed this merge request from the merge train{because if entry.text else ''}"
    body = "started a merge train" if entry.what == "enqueue" else removed
    return _note(entry.id, entry.by, entry.at_ms, body, system=True)


class GitLabServer(ForgeServer):
    """`merged_results` has the trial merge on which pipelines run, by the commit. `scopes` are those of each token."""

    kind = ForgeKind.GITLAB
    touch_ms = 60_000
    scopes = ("api",)
    id = PROJECT_ID

    def __init__(self, *given, **named):
        super().__init__(*given, **named)
        self.merged_results = {}

    @property
    def root(self):
        return f"/api/v4/projects/(?i:{quote(self.path, safe='')}|{self.id})"

    def caller(self, path, headers):
        user = self.owner_of(headers.get("private-token") or headers.get("authorization", "").removeprefix("Bearer "))
        if not path.startswith("/api/v4/"):
            raise Answer(404, b"<html>Not Found</html>")
        if user is None:
            raise Answer(401, {"message": "401 Unauthorized"})
        return user

    def answer_for_old_name(self, method, rest):
        if method != "GET":
            return Answer(405, {"message": "Non GET methods are not allowed for moved projects"})
        return Answer(301, b"", location=f"{self.api}/projects/{self.id}{rest}")

    def _find(self, kind, number):
        return self.item(number, is_pull=kind == "merge_requests")

    def _state(self, item):
        return "merged" if item.merged else "opened" if item.is_open else "closed"

    def _document(self, item):
        common = {
            "id": 1000 + item.number,
            "iid": item.number,
            "web_url": f"{self.url}/-/{'merge_requests' if item.branch else 'issues'}/{item.number}",
            "state": self._state(item),
            "title": item.title,
            "description": item.text or None,
            "author": _user(item.by),
            "labels": item.labels,
            "created_at": time_of(item.created_ms),
            "updated_at": time_of(item.updated_ms),
        }
        if not item.branch:
            return common | {"moved_to_id": None}
        return common | {
            "reviewers": [_user(name) for name in item.reviewers],
            "source_branch": item.branch,
            "target_branch": item.base,
            "source_project_id": PROJECT_ID + item.is_from_fork,
            "target_project_id": PROJECT_ID,
            "sha": item.head,
            "draft": bool(re.match(r"(?i)\[draft\]|\(draft\)|draft:", item.title)),
            "merge_commit_sha": None if item.merge_style == "squash" else item.merged,
            "squash_commit_sha": item.merged if item.merge_style == "squash" else None,
        }

    # --- the project --------------------------------------------------------------------------------------------------

    @route("GET", "/api/v4/user")
    def get_user(self, call):
        return _user(call.user)

    @route("GET", "/api/v4/users")
    def get_users(self, call):
        return [
            _user(name) for name in {*self.tokens, *self.writers, *self.roles} if name == call.query["username"].lower()
        ]

    @route("GET", "/api/v4/personal_access_tokens/self")
    def get_token(self, call):
        return {"scopes": list(self.scopes), "active": True}

    @route("GET", "~")
    def get_project(self, call):
        return {
            "id": self.id,
            "path_with_namespace": self.path,
            "web_url": self.url,
            "http_url_to_repo": self.remote,
            "ssh_url_to_repo": f"git@forge.example:{self.path}.git",
            "default_branch": "main",
            "issues_access_level": "enabled",
            "archived": False,
            "merge_pipelines_enabled": bool(self.merged_results),
        }

    @route("GET", r"~/members/all/(\d+)")
    def get_member(self, call, number):
        for name, role in self.roles.items():
            if _user(name)["id"] == int(number):
                return _user(name) | {"access_level": _ACCESS_LEVELS[role]}
        for name in self.writers:
            if _user(name)["id"] == int(number):
                return _user(name) | {"access_level": 50 if name == "ada" else 30}
        raise Answer(404, {"message": "404 Not found"})

    @route("GET", "~/push_rule")
    def get_push_rule(self, call):
        if call.user != "ada":
            raise Answer(403, {"message": "403 Forbidden"})
        is_signed = any(each.signed for each in self.protections.values())
        return {"id": 1, "reject_unsigned_commits": is_signed or None} if self.protections else None

    @route("GET", "~/labels")
    def get_labels(self, call):
        self.paged(
            call, ({"name": name} for name in self.labels if call.query.get("search", "").lower() in name.lower())
        )

    @route("POST", "~/labels")
    def post_label(self, call):
        self.require_writer(call, "403 Forbidden")
        if call.body["name"] in self.labels:
            raise Answer(409, {"message": "Label already exists"})
        if not call.body["color"].startswith("#"):
            raise Answer(400, {"message": {"color": ["must be a valid color code"]}})
        self.labels.append(call.body["name"])
        raise Answer(201, {"name": call.body["name"]})

    # --- issues and merge requests ------------------------------------------------------------------------------------

    @route("GET", "~/(issues|merge_requests)")
    def get_items(self, call, kind):
        query = call.query
        since = ms_of(call.query.get("updated_after", time_of(0)))
        found = [
            each
            for each in self.items.values()
            if bool(each.branch) == (kind == "merge_requests")
            and each.updated_ms >= since
            and query.get("state", "all") in ("all", self._state(each))
            and query.get("labels") in (None, *each.labels)
            and (query.get("source_branch", each.branch), query.get("target_branch", each.base))
            == (each.branch, each.base)
        ]
        is_by_update = query.get("order_by") == "updated_at"
        found.sort(key=lambda each: (is_by_update and each.updated_ms, each.number), reverse=True)
        self.paged(call, found, self._document)

    @route("GET", _ITEM)
    def get_item(self, call, kind, number):
        item = self._find(kind, number)
        pipeline = {"head_pipeline": {"sha": self.merged_results.get(item.head, item.head)}} if item.branch else {}
        return self._document(item) | pipeline

    @route("PUT", _ITEM)
    def put_item(self, call, kind, number):
        item = self._find(kind, number)
        self.require_writer(call, "403 Forbidden")
        self.edit_issue(call.user, item.number, call.body.get("title"), call.body.get("description"))
        if "reviewer_ids" in call.body:  # they replace the earlier reviewers
            item.reviewers = [name for name in self.tokens if _user(name)["id"] in call.body["reviewer_ids"]]
        if call.body.get("state_event") == "close":
            self.close(call.user, item.number)
        return self._document(item)

    @route("POST", "~/merge_requests")
    def post_merge_request(self, call):
        self.require_writer(call, "403 Forbidden")
        branch = call.body["source_branch"]
        base = call.body["target_branch"]
        if other := self.open_between(branch, base):
            message = f"Another open merge request already exists for this source branch: !{other.number}"
            raise Answer(409, {"message": [message]})
        if not self.tip(branch):
            raise Answer(400, {"message": {"source_branch": ["does not exist"]}})
        number = self.open_pull(call.user, branch, base, call.body["title"], call.body["description"])
        raise Answer(201, self._document(self.items[number]))

    def _notes(self, item):
        """Oldest first. The summary of a review is an ordinary note."""
        notes = [
            _note(each.id, each.by, each.at_ms, _EDITS.get(each.what, each.text), system=each.what in _EDITS)
            | {"updated_at": time_of(max(each.at_ms, each.edited_ms))}
            for each in item.history
            if each.what in ("comment", *_EDITS)
        ]
        notes += (_train_note(each) for each in item.history if each.what in ("enqueue", "dequeue"))
        for review in (each for each in item.reviews if each.what != "draft"):
            for each in review.lines:
                position = {"position_type": "text", "old_line": None, "new_line": each.line}
                position |= {"old_path": each.file, "new_path": each.file}
                start, end = (
                    {"type": "new", "old_line": None, "new_line": x} for x in (each.start or each.line, each.line)
                )
                position["line_range"] = {"start": start, "end": end}
                more = {"type": "DiffNote", "position": position, "resolved": each.is_resolved}
                more["updated_at"] = time_of(max(review.at_ms, each.edited_ms))
                notes.append(_note(each.id, review.by, review.at_ms, each.text, **more))
            if review.text:
                notes.append(_note(1_000_000 + review.id, review.by, review.at_ms, review.text))
            if review.what in _VERDICTS:
                notes.append(_note(review.id, review.by, review.at_ms, _VERDICTS[review.what], system=True))
        return sorted(notes, key=lambda each: each["created_at"])

    @route("GET", f"{_ITEM}/notes")
    def get_notes(self, call, kind, number):
        self.paged(call, self._notes(self._find(kind, number))[:: 1 if call.query.get("sort") == "asc" else -1])

    @route("POST", f"{_ITEM}/notes")
    def post_note(self, call, kind, number):
        item = self._find(kind, number)
        self.comment(call.user, item.number, call.body["body"])
        raise Answer(201, {"id": item.history[-1].id, "body": call.body["body"]})

    @route("DELETE", rf"{_ITEM}/notes/(\d+)")
    def delete_note(self, call, kind, number, note):
        self.delete_comment([self._find_with_own_note(call, kind, number, note)], note)

    def _find_with_own_note(self, call, kind, number, note):
        """The role Developer may edit and delete only its own notes."""
        item = self._find(kind, number)
        if any(each.id == int(note) and each.by != call.user for each in item.history):
            raise Answer(403, {"message": "403 Forbidden"})
        return item

    @route("PUT", rf"{_ITEM}/notes/(\d+)")
    def put_note(self, call, kind, number, note):
        entry = self.edit_comment([self._find_with_own_note(call, kind, number, note)], note, call.body["body"])
        return _note(entry.id, entry.by, entry.at_ms, entry.text)

    @route("GET", f"{_ITEM}/resource_(label|state)_events")
    def get_events(self, call, kind, number, about):
        item = self._find(kind, number)
        words = {"label": "add", "unlabel": "remove"} if about == "label" else {"close": "closed", "reopen": "reopened"}
        entries = [each for each in item.history if each.what in words]
        events = [
            {"id": each.id, "user": _user(each.by), "created_at": time_of(each.at_ms)}
            | ({"action": words[each.what], "label": {"name": each.text}} if each.text else {"state": words[each.what]})
            for each in entries
        ]
        if about == "state" and item.merged:
            events[-1]["state"] = "merged"
        self.paged(call, events)

    @route("GET", f"{_ITEM}/discussions")
    def get_discussions(self, call, kind, number):
        item = self._find(kind, number)
        threads = {}
        firsts = {line.id: line.first for review in item.reviews for line in review.lines}
        firsts |= {each.id: each.first for each in item.history}
        for note in self._notes(item):
            threads.setdefault(firsts.get(note["id"]) or note["id"], []).append(note)
        discussions = (
            {"id": f"{first:040x}", "individual_note": len(notes) == 1 and notes[0]["type"] is None, "notes": notes}
            for first, notes in threads.items()
        )
        self.paged(call, discussions)

    @route("POST", rf"{_ITEM}/discussions/([0-9a-f]{{40}})/notes")
    def post_reply(self, call, kind, number, thread):
        """A reply to a single comment makes it a thread."""
        item = self._find(kind, number)
        first = int(thread, 16)
        if line := self.find_first_line(item.number, first):
            raise Answer(201, {"id": self.reply_to_line(call.user, item.number, line, call.body["body"]).id})
        if all(note["id"] != first for note in self._notes(item)):
            raise Answer(404, {"message": "404 Discussion Not Found"})
        self.comment(call.user, item.number, call.body["body"])
        item.history[-1].first = first
        raise Answer(201, {"id": item.history[-1].id})

    def _verdicts(self, number):
        """The latest review of each person who has approved or requested changes."""
        return {each.by: each for each in self.item(number, is_pull=True).reviews if each.what in _VERDICTS}.values()

    @route("GET", r"~/merge_requests/(\d+)/approvals")
    def get_approvals(self, call, number):
        return {"approved_by": [{"user": _user(each.by)} for each in self._verdicts(number) if each.what == "approve"]}

    @route("GET", r"~/merge_requests/(\d+)/reviewers")
    def get_reviewers(self, call, number):
        states = {"approve": "approved", "request_changes": "requested_changes"}
        assigned = self.item(number).created_ms
        reviewers = (
            {"user": _user(each.by), "state": states[each.what], "created_at": time_of(assigned)}
            for each in self._verdicts(number)
        )
        self.paged(call, reviewers)

    # --- pipelines ----------------------------------------------------------------------------------------------------

    @route("GET", r"~/repository/commits/(\w+)")
    def get_commit(self, call, commit):
        parents = [head for head, result in self.merged_results.items() if result == commit]
        return {"id": commit, "parent_ids": [self.tip("main"), *parents]}

    @route("GET", r"~/repository/commits/(\w+)/merge_requests")
    def get_merge_requests_of_commit(self, call, commit):
        return [self._document(each) for each in self.pulls() if each.head == commit]

    @route("GET", r"~/repository/commits/(\w+)/statuses")
    def get_statuses(self, call, commit):
        statuses = (
            {
                "id": each.id,
                "sha": commit,
                "name": each.name,
                "status": _STATUSES[each.state],
                "allow_failure": each.may_fail,
                "description": each.summary or None,
                "target_url": each.url or None,
                "created_at": time_of(each.at_ms),
                "finished_at": None if each.state == "pending" else time_of(each.at_ms),
            }
            for each in self.statuses
            if each.commit == commit and each.state != "invalid"
        )
        self.paged(call, statuses)

    @route("GET", "~/pipelines")
    def get_pipelines(self, call):
        """Only those without jobs."""
        found = (each for each in self.statuses if (each.commit, each.state) == (call.query["sha"], "invalid"))
        self.paged(call, ({"id": each.id, "status": "failed", "updated_at": time_of(each.at_ms)} for each in found))

    def _job(self, number):
        for each in self.statuses:
            if each.id == int(number) and each.log is not None:
                return each
        raise Answer(404, {"message": "404 Not found"})

    @route("GET", r"~/jobs/(\d+)")
    def get_job(self, call, number):
        job = self._job(number)
        reasons = {"failure": "script_failure", "timed_out": "job_execution_timeout", "no_runner": "a_new_reason"}
        reason = reasons.get(job.state)
        return {"id": job.id, "status": _STATUSES[job.state]} | ({"failure_reason": reason} if reason else {})

    @route("GET", r"~/jobs/(\d+)/trace")
    def get_trace(self, call, number):
        start, end = (f"section_{edge}:1:step_script\r\x1b[0K" for edge in ("start", "end"))
        raise Answer(200, f"{start}{self._job(number).log}\n{end}".encode())
