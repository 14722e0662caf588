"""A stand-in for GitHub Enterprise Server. Its routes and members are those of github/rest-api-description, version
2022-11-28, without most of those that SWOOSH does not read."""

import zlib

from swoosh.state import ForgeKind
from tests.helpers.standins.forge_servers.server import Answer, ForgeServer, ms_of, route, time_of

REPOSITORY_ID = 7
_EVENTS = {"label": "labeled", "unlabel": "unlabeled", "close": "closed", "reopen": "reopened", "title": "renamed"}
_EVENTS |= {"enqueue": "added_to_merge_queue", "dequeue": "removed_from_merge_queue"}
_WITHOUT_JOBS = {"unapproved": "action_required", "invalid": "startup_failure"}
_CONCLUSIONS = {"timed_out": "cancelled", "no_runner": "failure"}
_JOB_STATUSES = {"pending": "in_progress", "waiting": "waiting"}
_STATES = {
    "approve": "APPROVED",
    "request_changes": "CHANGES_REQUESTED",
    "comment": "COMMENTED",
    "dismissed": "DISMISSED",
    "draft": "PENDING",
}
_NO_PERMISSION = "Resource not accessible by personal access token"
_NO_DRAFTS = "Draft pull requests are not supported in this repository."


def _user(login):
    return login and {"login": login, "type": "Bot" if login.endswith("[bot]") else "User"}


def _actor(login):
    """GraphQL names an app without its suffix."""
    return login and {"login": login.removesuffix("[bot]"), "__typename": _user(login)["type"]}


class GitHubServer(ForgeServer):
    """With `is_fine_grained`, tokens cannot read check runs.

    With `has_free_plan`, it is a private repository without drafts and rules. With `hides_rules`, tokens may not
    read branches.
    """

    kind = ForgeKind.GITHUB
    is_fine_grained = False
    id = REPOSITORY_ID
    has_free_plan = hides_rules = False

    @property
    def root(self):
        return f"/api/v3/(?i:repos/{self.path}|repositories/{self.id})"

    def caller(self, path, headers):
        if path.startswith("/storage/"):
            assert "authorization" not in headers, "the token has followed a redirect"
            return None
        user = self.owner_of(headers.get("authorization", "").removeprefix("Bearer "))
        if user is None:
            raise Answer(401, {"message": "Bad credentials"}, x_github_request_id="1")
        if headers.get("x-github-api-version") != "2022-11-28":
            raise Answer(400, {"message": "The version of the API is not supported"})
        return user

    def answer_for_old_name(self, method, rest):
        moved = f"{self.api}/repositories/{self.id}{rest}"
        return Answer(301 if method == "GET" else 307, {"message": "Moved Permanently"}, location=moved)

    # --- documents ----------------------------------------------------------------------------------------------------

    def _common(self, item):
        return {
            "id": 1000 + item.number,
            "number": item.number,
            "html_url": f"{self.url}/{'pull' if item.branch else 'issues'}/{item.number}",
            "state": "open" if item.is_open else "closed",
            "title": item.title,
            "body": item.text or None,
            "user": _user(item.by),
            "labels": [{"name": name} for name in item.labels],
            "created_at": time_of(item.created_ms),
            "updated_at": time_of(item.updated_ms),
        }

    def _issue(self, item):
        return self._common(item) | ({"pull_request": {"html_url": f"{self.url}/pull"}} if item.branch else {})

    def _pull(self, item):
        owner = self.path.partition("/")[0]

        def side(branch, commit, is_fork=False):
            repository = {"id": REPOSITORY_ID + is_fork}
            return {
                "label": f"{'eve' if is_fork else owner}:{branch}",
                "ref": branch,
                "sha": commit,
                "repo": repository,
            }

        return self._common(item) | {
            "head": side(item.branch, item.head, item.is_from_fork),
            "base": side(item.base, self._tips.get(item.base, "0" * 40)),
            "node_id": f"PR_{item.number}",
            "draft": item.is_draft,
            "merged_at": item.merged and time_of(item.updated_ms),
            "merge_commit_sha": item.merged or "e" * 40,  # that of a trial merge
        }

    def _entry(self, entry):
        event = {"id": entry.id, "actor": _user(entry.by), "created_at": time_of(entry.at_ms)}
        if entry.what == "comment":
            event["updated_at"] = time_of(max(entry.at_ms, entry.edited_ms))
            return event | {"event": "commented", "user": _user(entry.by), "body": entry.text}
        return (
            event | {"event": _EVENTS[entry.what]} | ({"label": {"name": entry.text}} if "label" in entry.what else {})
        )

    def _job(self, status):
        is_done = status.state not in _JOB_STATUSES
        return {
            "id": status.id,
            "name": status.name,
            "status": _JOB_STATUSES.get(status.state, "completed"),
            "conclusion": _CONCLUSIONS.get(status.state, status.state) if is_done else None,
            "started_at": time_of(status.at_ms),
            "completed_at": time_of(status.at_ms) if is_done else None,
            "html_url": f"{self.url}/actions/runs/1/job/{status.id}",
        }

    # --- the repository -----------------------------------------------------------------------------------------------

    @route("GET", "/api/v3/user")
    def get_user(self, call):
        if call.user.endswith("[bot]"):
            raise Answer(403, {"message": "Resource not accessible by integration"})
        return _user(call.user)

    @route("GET", "~")
    def get_repository(self, call):
        return {
            "id": self.id,
            "full_name": self.path,
            "html_url": self.url,
            "clone_url": self.remote,
            "ssh_url": f"git@forge.example:{self.path}.git",
            "default_branch": "main",
            "has_issues": True,
            "archived": False,
            "permissions": {"admin": call.user == "ada", "push": call.user in self.writers, "pull": True},
        }

    @route("GET", "~/collaborators/([^/]+)/permission")
    def get_permission(self, call, login):
        if role := self.roles.get(login):
            permission = {"triage": "read", "maintain": "write"}.get(role, role)
            return {"permission": permission, "role_name": role, "user": _user(login)}
        if login not in {*self.tokens, *self.writers}:
            raise Answer(404, {"message": f"{login} is not a user"})
        permission = "admin" if login == "ada" else "write" if login in self.writers else "read"
        return {"permission": permission, "role_name": permission, "user": _user(login)}

    @route("GET", "~/rules/branches/(.+)")
    def get_rules(self, call, branch):
        if self.has_free_plan:
            raise Answer(
                403, {"message": "Upgrade to GitHub Pro or make this repository public to enable this feature."}
            )
        rules = []
        found = self.protections.get(branch)
        if found and found.is_ruleset:
            required = {"required_status_checks": [{"context": name} for name in found.checks]}
            rules += [{"type": "required_status_checks", "parameters": required}] if found.checks else []
            rules += [{"type": "required_signatures"}] if found.signed else []
            rules += [{"type": kind} for kind in found.other_rules]
        self.paged(call, rules)

    @route("GET", "~/branches/(.+)")
    def get_branch(self, call, branch):
        if self.hides_rules:
            raise Answer(403, {"message": _NO_PERMISSION}, x_accepted_github_permissions="contents=read")
        if not self.tip(branch):
            raise Answer(404, {"message": "Branch not found"})
        found = self.protections.get(branch)
        is_enabled = bool(found and not found.is_ruleset)
        contexts = list(found.checks) if is_enabled else []
        required = {"enforcement_level": "non_admins" if contexts else "off", "contexts": contexts}
        protection = {"enabled": is_enabled, "required_status_checks": required}
        return {"name": branch, "commit": {"sha": self.tip(branch)}, "protected": bool(found), "protection": protection}

    @route("GET", "~/labels/([^/]+)")
    def get_label(self, call, name):
        if name.lower() not in map(str.lower, self.labels):
            raise Answer(404, {"message": "Not Found"})
        return {"name": name}

    @route("POST", "~/labels")
    def post_label(self, call):
        if call.user not in self.writers:
            raise Answer(403, {"message": _NO_PERMISSION}, x_accepted_github_permissions="issues=write")
        if call.body["name"].lower() in map(str.lower, self.labels) or len(call.body["description"]) > 100:
            raise Answer(422, {"message": "Validation Failed"})
        self.labels.append(call.body["name"])
        raise Answer(201, {"name": call.body["name"]})

    @route("POST", "/api/graphql")
    def post_graphql(self, call):
        query = call.body["query"]
        variables = call.body["variables"]
        if "viewer" in query:
            return {"data": {"viewer": {"login": call.user}}}
        if query.lstrip().startswith("mutation"):
            return self._set_draft(call, variables["id"], is_draft="convertPullRequestToDraft" in query)
        if "refUpdateRule" in query:
            found = self.protections.get(variables["ref"].removeprefix("refs/heads/"))
            rule = {"requiresSignatures": found.signed} if found and not found.is_ruleset else None
            return {"data": {"repository": {"ref": {"refUpdateRule": rule}}}}
        item = self.items.get(variables["number"])
        if item is None or f"{variables['owner']}/{variables['name']}" != self.path:
            return {"data": {"repository": None}, "errors": [{"type": "NOT_FOUND"}]}
        if "reviewThreads" in query:
            threads = [
                {"isResolved": line.is_resolved, "comments": {"nodes": [{"fullDatabaseId": str(line.id)}]}}
                for review in item.reviews
                for line in review.lines
                if not line.first
            ]
            reviews = [{"fullDatabaseId": str(each.id), "lastEditedAt": None} for each in item.reviews[-100:]]
            pull = {"reviewThreads": {"nodes": threads}, "reviews": {"nodes": reviews}}
            return {"data": {"repository": {"pullRequest": pull}}}
        last = {each.what: time_of(each.at_ms) for each in item.history}
        issue = {"lastEditedAt": last.get("text")}
        for name, what in ("timelineItems", "title"), ("userContentEdits", "text"):
            edits = [each for each in item.history if each.what == what]
            nodes = [{"createdAt": time_of(each.at_ms), "actor": _actor(each.by)} for each in edits[-100:]]
            issue[name] = {"pageInfo": {"hasPreviousPage": len(edits) > 100}, "nodes": nodes}
        return {"data": {"repository": {"issue": issue}}}

    def _set_draft(self, call, node, *, is_draft):
        if call.user not in self.writers or self.has_free_plan:
            message = _NO_DRAFTS if self.has_free_plan else _NO_PERMISSION
            return {"data": {"done": None}, "errors": [{"message": message}]}
        item = self.item(node.removeprefix("PR_"), is_pull=True)
        item.is_draft = is_draft
        self._touch(item)
        return {"data": {"done": {"pullRequest": {"id": node}}}}

    # --- issues -------------------------------------------------------------------------------------------------------

    def _listed(self, call, items):
        state = call.query.get("state", "open")
        found = (each for each in items if state in ("all", "open" if each.is_open else "closed"))
        is_by_update = call.query.get("sort") == "updated"
        return sorted(found, key=lambda each: (is_by_update and each.updated_ms // 1000, each.number), reverse=True)

    @route("GET", "~/issues")
    def get_issues(self, call):
        label = call.query.get("labels", "").lower()
        since = ms_of(call.query.get("since", time_of(0)))
        found = (each for each in self.items.values() if label in ("", *map(str.lower, each.labels)))
        self.paged(call, self._listed(call, (each for each in found if each.updated_ms >= since)), self._issue)

    @route("GET", r"~/issues/(\d+)")
    def get_issue(self, call, number):
        if int(number) not in self.items:
            raise Answer(410, {"message": "This issue was deleted"})
        return self._issue(self.item(number))

    @route("PATCH", r"~/issues/(\d+)")
    def patch_issue(self, call, number):
        return self._issue(self._changed(call, self.item(number)))

    def _changed(self, call, item):
        self.require_writer(call, _NO_PERMISSION)
        self.edit_issue(call.user, item.number, call.body.get("title"), call.body.get("body"))
        if call.body.get("state") == "closed":
            self.close(call.user, item.number)
        return item

    @route("GET", r"~/issues/(\d+)/timeline")
    def get_timeline(self, call, number):
        self.paged(call, (each for each in self.item(number).history if each.what != "text"), self._entry)

    @route("POST", r"~/issues/(\d+)/comments")
    def post_comment(self, call, number):
        self.comment(call.user, self.item(number).number, call.body["body"])
        raise Answer(201, {"id": self.item(number).history[-1].id, "body": call.body["body"]})

    @route("DELETE", r"~/issues/comments/(\d+)")
    def delete_issue_comment(self, call, comment):
        self.delete_comment(self.items.values(), comment)

    @route("PATCH", r"~/issues/comments/(\d+)")
    def patch_comment(self, call, comment):
        return {"id": self.edit_comment(self.items.values(), comment, call.body["body"]).id, "body": call.body["body"]}

    # --- pull requests ------------------------------------------------------------------------------------------------

    @route("GET", "~/pulls")
    def get_pulls(self, call):
        found = [each for each in self.pulls() if call.query.get("base", each.base) == each.base]
        if "head" in call.query:
            found = [each for each in found if self._pull(each)["head"]["label"] == call.query["head"]]
        self.paged(call, self._listed(call, found), self._pull)

    @route("POST", "~/pulls")
    def post_pull(self, call):
        self.require_writer(call, _NO_PERMISSION)
        head = call.body["head"]
        base = call.body["base"]
        if call.body.get("draft") and self.has_free_plan:
            raise Answer(422, {"message": _NO_DRAFTS})
        if self.open_between(head, base):
            error = {"code": "custom", "message": f"A pull request already exists for {head}."}
        elif not self.tip(head):
            error = {"code": "invalid", "field": "head"}
        else:
            number = self.open_pull(call.user, head, base, call.body["title"], call.body["body"])
            self.items[number].is_draft = call.body.get("draft", False)
            raise Answer(201, self._pull(self.items[number]))
        raise Answer(422, {"message": "Validation Failed", "errors": [error]})

    @route("GET", r"~/pulls/(\d+)")
    def get_pull(self, call, number):
        return self._pull(self.item(number, is_pull=True))

    @route("PATCH", r"~/pulls/(\d+)")
    def patch_pull(self, call, number):
        return self._pull(self._changed(call, self.item(number, is_pull=True)))

    @route("POST", r"~/pulls/(\d+)/requested_reviewers")
    def post_requested_reviewers(self, call, number):
        item = self.item(number, is_pull=True)
        if item.by in call.body["reviewers"]:
            raise Answer(422, {"message": "Review cannot be requested from pull request author."})
        item.reviewers = sorted({*item.reviewers, *call.body["reviewers"]})
        raise Answer(201, self._pull(item))

    @route("GET", r"~/pulls/(\d+)/reviews")
    def get_reviews(self, call, number):
        reviews = (
            {"id": each.id, "user": _user(each.by), "body": each.text, "state": _STATES[each.what]}
            | {"commit_id": each.commit}
            | ({} if each.what == "draft" else {"submitted_at": time_of(each.at_ms)})
            for each in self.item(number, is_pull=True).reviews
        )
        self.paged(call, reviews)

    @route("POST", r"~/pulls/(\d+)/comments/(\d+)/replies")
    def post_reply(self, call, number, comment):
        """Replies to replies are not supported."""
        item = self.item(number, is_pull=True)
        if (line := self.find_first_line(item.number, int(comment))) is None:
            raise Answer(404, {"message": "Parent comment not found"})
        raise Answer(201, {"id": self.reply_to_line(call.user, item.number, line, call.body["body"]).id})

    @route("GET", r"~/pulls/(\d+)/comments")
    def get_review_comments(self, call, number):
        comments = (
            {
                "id": each.id,
                "pull_request_review_id": review.id,
                "user": _user(review.by),
                "body": each.text,
                "created_at": time_of(review.at_ms),
                "updated_at": time_of(max(review.at_ms, each.edited_ms)),
                "path": each.file,
                "start_line": each.start,
                "original_start_line": each.start,
                "start_side": each.start and "RIGHT",
                "line": each.line,
                "original_line": each.line,
                "side": "RIGHT",
                "subject_type": "line",
                "diff_hunk": "@@ -0,0 +1,3 @@\n+one\n+two",
            }
            | ({"in_reply_to_id": each.first} if each.first else {})
            for review in self.item(number, is_pull=True).reviews
            for each in review.lines
        )
        self.paged(call, comments)

    # --- checks -------------------------------------------------------------------------------------------------------

    def _jobs(self, commit):
        return [each for each in self.statuses if each.commit == commit and each.log is not None]

    def _run(self, number):
        """A job that may fail does not fail its run."""
        jobs = [each for each in self.statuses if each.run == number]
        states = {each.state for each in jobs if not (each.may_fail and each.state == "failure")}
        states = {"failure" if each == "no_runner" else each for each in states}
        ends = {
            **_WITHOUT_JOBS,
            "failure": "failure",
            "cancelled": "cancelled",
            "timed_out": "cancelled",
        }
        status = next((name for state, name in _JOB_STATUSES.items() if state in states), "completed")
        conclusion = next((name for state, name in ends.items() if state in states), "success")
        return {
            "id": number,
            "name": f"Workflow of {jobs[0].name}",
            "workflow_id": zlib.crc32(jobs[0].name.encode()),
            "check_suite_id": 5000 + number,
            "event": "pull_request",
            "status": status,
            "conclusion": conclusion if status == "completed" else None,
            "updated_at": time_of(jobs[-1].at_ms),
            "html_url": f"{self.url}/actions/runs/{number}",
        }

    @route("GET", r"~/commits/(\w+)/status")
    def get_status(self, call, commit):
        statuses = (
            {"id": each.id, "context": each.name, "state": each.state, "created_at": time_of(each.at_ms)}
            | {"description": each.summary or None, "target_url": each.url or None}
            for each in self.statuses
            if each.commit == commit and each.log is None
        )
        self.paged(call, statuses, member="statuses")

    @route("GET", r"~/commits/(\w+)/check-runs")
    def get_check_runs(self, call, commit):
        if self.is_fine_grained:
            raise Answer(403, {"message": _NO_PERMISSION}, x_accepted_github_permissions="checks=read")
        more = {"app": {"slug": "github-actions"}, "output": {"title": None, "summary": None, "text": None}}
        jobs = (each for each in self._jobs(commit) if each.state not in _WITHOUT_JOBS)
        runs = (self._job(each) | more | {"check_suite": {"id": 5000 + each.run}} for each in jobs)
        self.paged(call, runs, member="check_runs")

    @route("GET", "~/actions/runs")
    def get_runs(self, call):
        runs = dict.fromkeys(each.run for each in self._jobs(call.query["head_sha"]))
        self.paged(call, runs, self._run, member="workflow_runs")

    @route("GET", r"~/actions/runs/(\d+)/jobs")
    def get_jobs(self, call, run):
        jobs = (each for each in self.statuses if each.run == int(run) and each.state not in _WITHOUT_JOBS)
        self.paged(call, jobs, self._job_with_steps, member="jobs")

    deciding_step = "Test"
    """This step of a job has the job's conclusion."""

    def _job_with_steps(self, status):
        job = self._job(status)
        names = ("Set up job", "Initialize containers", "Run actions/cache@v4", "Test", "Post Run actions/cache@v4")
        steps = [
            {
                "number": number,
                "name": name,
                "conclusion": job["conclusion"] if name == self.deciding_step else "success",
            }
            for number, name in enumerate(names, 1)
        ]
        return job | {"steps": [] if status.state == "no_runner" else steps}

    @route("GET", r"~/actions/jobs/(\d+)/logs")
    def get_log(self, call, job):
        raise Answer(302, b"", location=f"{self.site}/storage/{job}?signature=1")

    @route("GET", r"/storage/(\d+)")
    def get_stored_log(self, call, job):
        status = next(each for each in self.statuses if each.id == int(job))
        lines = (f"{time_of(status.at_ms, 'microseconds')} {line}\n" for line in status.log.splitlines())
        raise Answer(200, "".join(lines).encode("utf-8-sig"))
