"""A real Gitea on loopback, and what people do there.

Each repository belongs to `ada`. `grace` may write to it, and `eve` is a stranger. None of them is an admin of Gitea.
"""

import atexit
import base64
import itertools
import json
import os
import pwd
import shutil
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from base64 import b64encode
from datetime import datetime
from functools import cache
from http.cookiejar import CookieJar
from itertools import count
from pathlib import Path
from urllib.parse import quote, urlencode

import pytest

from chaos.scratch_user import TEST_TOOLS
from cluster.agents.forges.address import derive_forge_address
from cluster.agents.forges.registry import create_forge_client
from cluster.chaos.programs import find_free_port, is_listening
from cluster.runtime.clock import SystemClock
from swoosh.state import ForgeKind

PROGRAM = shutil.which("gitea") or shutil.which(TEST_TOOLS / "gitea/bin/gitea")
needs_gitea = pytest.mark.skipif(not PROGRAM, reason="gitea is not installed (`make test-tools`, with micromamba)")
PASSWORD = "only-for-tests-1"
SCOPES = ("write:repository", "write:issue", "read:user", "read:organization")
"""Those that the manual asks for."""
_SETTINGS = """
RUN_USER = {user}
WORK_PATH = {folder}
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2
[api]
MAX_RESPONSE_ITEMS = {page_size}
[indexer]
ISSUE_INDEXER_TYPE = db
[cron.update_checker]
ENABLED = false
[picture]
DISABLE_GRAVATAR = true
ENABLE_FEDERATED_AVATAR = false
[webhook]
ALLOWED_HOST_LIST = loopback
[log]
LEVEL = Warn
"""
_SIGNING = """
[repository.signing]
SIGNING_FORMAT = ssh
SIGNING_KEY = {key}.pub
SIGNING_NAME = Gitea
SIGNING_EMAIL = gitea@example.invalid
TRUSTED_SSH_KEYS = {trusted}
INITIAL_COMMIT = never
CRUD_ACTIONS = never
MERGES = commitssigned
"""
PAGE_SIZE = 5
"""Small, so that a few items fill several pages."""


class Refused(Exception):
    """Gitea has answered a person's request with an error."""

    def __init__(self, status, text):
        super().__init__(f"HTTP {status}: {text}")
        self.status = status


class Gitea:
    """The server. `tokens` has one with all scopes for each person.

    With `trusted_key`, a public SSH key, it takes commits with that signature as verified, and signs their merges.
    """

    def __init__(self, port=None, trusted_key=None):
        self._trusted_key = trusted_key
        self.port = port or find_free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.folder = Path(tempfile.mkdtemp(prefix="gitea-"))
        self.tokens = {}
        self._process = None
        self._numbers = itertools.count(1)
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def start(self):
        """Gitea does not run as root. Root runs a copy as `nobody`, who cannot read root's home folder."""
        is_root = os.getuid() == 0
        program = PROGRAM
        user = pwd.getpwnam("nobody") if is_root else pwd.getpwuid(os.getuid())
        settings = self.folder / "app.ini"
        settings.write_text(
            _SETTINGS.format(user=user.pw_name, folder=self.folder, port=self.port, page_size=PAGE_SIZE)
        )
        owned = [self.folder, settings]
        if self._trusted_key:
            key = self.folder / "signing"
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
            settings.write_text(settings.read_text() + _SIGNING.format(key=key, trusted=self._trusted_key))
            owned.append(key)
        how = {"cwd": self.folder, "env": {"HOME": str(self.folder), "USER": user.pw_name, "PATH": os.environ["PATH"]}}
        if is_root:
            program = shutil.copy(PROGRAM, self.folder)
            for each in owned:
                os.chown(each, user.pw_uid, user.pw_gid)
            how |= {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": []}
        command = [program, "--config", settings]
        log = self.folder / "log.txt"
        with log.open("w") as file:
            self._process = subprocess.Popen([*command, "web"], stdout=file, stderr=file, **how)
        while not is_listening(("127.0.0.1", self.port)):
            assert self._process.poll() is None, log.read_text()
            time.sleep(0.05)
        create = ["admin", "user", "create", "--admin", "--username", "keeper", "--email", "keeper@example.invalid"]
        create += ["--password", PASSWORD, "--must-change-password=false"]
        done = subprocess.run([*command, *create], capture_output=True, text=True, check=False, **how)
        assert done.returncode == 0, done.stdout + done.stderr
        self.tokens["keeper"] = self.new_token("keeper", "all")
        for name in ("ada", "grace", "eve"):
            self.add_user(name)

    def stop(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)

    def add_user(self, name):
        account = {"username": name, "email": f"{name}@example.invalid", "password": PASSWORD}
        self.call("keeper", "POST", "/admin/users", **account, must_change_password=False)
        self.tokens[name] = self.new_token(name, "all")

    def new_token(self, user, *scopes):
        """By default with the scopes that the manual asks for."""
        login = "Basic " + base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()
        body = {"name": f"token-{next(self._numbers)}", "scopes": scopes or SCOPES}
        return self.request("POST", f"/api/v1/users/{user}/tokens", {"Authorization": login}, body)["sha1"]

    def call(self, by, method, path, /, **body):
        """A request of a person to the API."""
        return self.request(method, f"/api/v1{path}", {"Authorization": f"token {self.tokens[by]}"}, body)

    def request(self, method, path, headers, body):
        data = None if method == "GET" else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": "application/json", **headers})
        request.method = method
        try:
            with self._opener.open(request, timeout=60) as answer:
                return json.loads(answer.read() or "null")
        except urllib.error.HTTPError as error:
            with error:
                raise Refused(error.code, f"{method} {path}: {error.read().decode()}") from None

    def submit(self, by, path, form):
        """A person signs in, and submits a form of the web pages."""
        cookies = CookieJar()
        browser = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(cookies)
        )
        browser.open(f"{self.url}/user/login", timeout=60).close()
        for page, fields in (("/user/login", {"user_name": by, "password": PASSWORD}), (path, form)):
            token = {each.name: each.value for each in cookies if each.name == "_csrf"}
            browser.open(self.url + page, urlencode(fields | token).encode(), timeout=60).close()

    def new_repository(self, name=None, *, private=False, empty=False):
        """Unless it is `empty`, its branch `main` has a commit."""
        name = name or f"atlas-{next(self._numbers)}"
        self.call("ada", "POST", "/user/repos", name=name, private=private, auto_init=not empty, default_branch="main")
        made = GiteaRepository(self, f"ada/{name}")
        made.call("ada", "PUT", "/collaborators/grace", permission="write")
        return made


@cache
def shared_gitea():
    """The Gitea of this test session. Each test makes its own repository there."""
    if not PROGRAM:
        pytest.skip(needs_gitea.kwargs["reason"])
    gitea = Gitea()
    atexit.register(gitea.stop)
    gitea.start()
    return gitea


class GiteaRepository:
    """A repository. People act in it as in `forge_servers.model.ForgeModel`; `by` is who does it."""

    kind = ForgeKind.GITEA

    def __init__(self, gitea, path):
        self.gitea = gitea
        self.path = path
        self.url = f"{gitea.url}/{path}"
        self.remote = f"{self.url}.git"

    def rename(self, path):
        """Give it another name, or transfer it to a new organization."""
        owner, name = path.split("/")
        self.path = self.call("ada", "PATCH", "", name=name)["full_name"]
        if not self.path.startswith(f"{owner}/"):
            self.gitea.call("ada", "POST", "/orgs", username=owner)
            self.call("ada", "POST", "/transfer", new_owner=owner)
        self.__init__(self.gitea, path)

    def create_other(self, path):
        return self.gitea.new_repository(path.removeprefix("ada/"), empty=True)

    def remote_of(self, user):
        """The remote, with credentials."""
        return self.remote.replace("://", f"://{user}:{self.gitea.tokens[user]}@")

    def client(self, user="ada", token=None, remote=None):
        """SWOOSH's client, with this person's token."""

        async def find_token():
            return token or self.gitea.tokens[user]

        return create_forge_client(derive_forge_address(self.kind, remote or self.remote), find_token, SystemClock())

    def call(self, by, method, path, /, **body):
        return self.gitea.call(by, method, f"/repos/{self.path}{path}", **body)

    def _all(self, path):
        pages = (self.call("ada", "GET", f"{path}&page={page}") for page in itertools.count(1))
        return [each for page in itertools.takewhile(bool, pages) for each in page]

    def next_second(self):
        """Wait until Gitea's times differ from all that it has given so far."""
        second = int(time.time())
        while int(time.time()) == second:
            time.sleep(0.01)

    # --- issues, and what pull requests share with them ---------------------------------------------------------------

    def open_issue(self, by, title, text="", labels=()):
        ids = [self._label_id(name) for name in labels]
        return self.call(by, "POST", "/issues", title=title, body=text, labels=ids)["number"]

    def edit_issue(self, by, number, title=None, text=None):
        changes = {name: value for name, value in (("title", title), ("body", text)) if value is not None}
        self.call(by, "PATCH", f"/issues/{number}", **changes)

    def delete_issue(self, number):
        self.call("ada", "DELETE", f"/issues/{number}")

    def label(self, by, number, name="swoosh"):
        self.call(by, "POST", f"/issues/{number}/labels", labels=[self._label_id(name)])

    def unlabel(self, by, number, name="swoosh"):
        self.call(by, "DELETE", f"/issues/{number}/labels/{self._label_id(name)}")

    def _label_id(self, name):
        found = [each for each in self._all("/labels?") if each["name"] == name]
        return (found[0] if found else self.call("ada", "POST", "/labels", name=name, color="#00aabb"))["id"]

    def label_names(self):
        return [each["name"] for each in self._all("/labels?")]

    def comment(self, by, number, text):
        self.call(by, "POST", f"/issues/{number}/comments", body=text)

    def edit_last_comment(self, by, number, text):
        last = self.call(by, "GET", f"/issues/{number}/comments")[-1]
        self.call(by, "PATCH", f"/issues/comments/{last['id']}", body=text)

    def requested_reviewers(self, number):
        return sorted(
            each["login"] for each in self.call("ada", "GET", f"/pulls/{number}")["requested_reviewers"] or ()
        )

    def comments(self, number):
        """Author and text of each."""
        return [(each["user"]["login"], each["body"]) for each in self.call("ada", "GET", f"/issues/{number}/comments")]

    def close(self, by, number):
        self.call(by, "PATCH", f"/issues/{number}", state="closed")

    def reopen(self, by, number):
        self.call(by, "PATCH", f"/issues/{number}", state="open")

    def last_change_ms(self, number):
        """Gitea's own time. The client's `updated_ms` is earlier for a few seconds."""
        changed = datetime.fromisoformat(self.call("ada", "GET", f"/issues/{number}")["updated_at"])
        return int(changed.timestamp()) * 1000

    def is_open(self, number):
        return self.call("ada", "GET", f"/issues/{number}")["state"] == "open"

    # --- branches and pull requests -----------------------------------------------------------------------------------

    def commit(self, by, branch, file, text="one\ntwo\nthree\n"):
        """Add a file on a branch, which begins at `main` if it is new. Returns the commit."""
        if branch != "main" and self.tip("main") is None:
            self.commit("ada", "main", "README.md")
        where = {"branch": branch} if self.tip(branch) else {"branch": "main", "new_branch": branch}
        content = base64.b64encode(text.encode()).decode()
        return self.call(by, "POST", f"/contents/{quote(file)}", content=content, **where)["commit"]["sha"]

    def tip(self, branch):
        try:
            return self.call("ada", "GET", f"/branches/{quote(branch)}")["commit"]["id"]
        except Refused as error:
            if error.status != 404:
                raise
            return None

    def delete_branch(self, branch):
        self.call("ada", "DELETE", f"/branches/{quote(branch)}")

    def protect(self, branch="main", **rules):
        """Nobody may push to it. `rules` are further members of Gitea's `CreateBranchProtectionOption`."""
        self.call("ada", "POST", "/branch_protections", rule_name=branch, **rules)

    def require(self, branch="main", checks=(), *, signed=False):
        self.protect(
            branch, enable_status_check=bool(checks), status_check_contexts=checks, require_signed_commits=signed
        )

    def open_pull(self, by, branch, base="main", title="A change", text=""):
        return self.call(by, "POST", "/pulls", head=branch, base=base, title=title, body=text)["number"]

    def pulls(self):
        """All pull requests as Gitea's API gives them, oldest first."""
        return self._all("/pulls?state=all&sort=oldest")

    def review(self, by, number, verdict, text="", lines=()):
        """`verdict` is approve, request_changes or comment. Each of `lines` is a file, a line and a text."""
        event = {"approve": "APPROVED", "request_changes": "REQUEST_CHANGES", "comment": "COMMENT"}[verdict]
        comments = [{"path": file, "new_position": line, "body": said} for file, line, said in lines]
        self.call(by, "POST", f"/pulls/{number}/reviews", event=event, body=text, comments=comments)

    def reply_on(self, by, number, earlier, text):
        """Answer the comment on a line whose text is `earlier`. Only Gitea's pages can do that, not its API."""
        reviews = self.call(by, "GET", f"/pulls/{number}/reviews")
        lines = (self.call(by, "GET", f"/pulls/{number}/reviews/{each['id']}/comments") for each in reviews)
        (line,) = (each for of_review in lines for each in of_review if each["body"] == earlier)
        form = {"origin": "timeline", "side": "proposed", "single_review": "true", "content": text}
        form |= {"path": line["path"], "line": line["position"], "reply": line["pull_request_review_id"]}
        self.gitea.submit(by, f"/{self.path}/pulls/{number}/files/reviews/comments", form)

    def set_status(self, commit, state, name="ci", summary="", url=""):
        """`state` is pending, success or failure."""
        self.call("ada", "POST", f"/statuses/{commit}", state=state, context=name, description=summary, target_url=url)

    def merge(self, by, number, style="merge", *, delete_branch=False):
        """`style` is merge, squash or rebase. Waits while Gitea checks the request. Returns the base's new commit."""
        while True:
            try:
                self.call(by, "POST", f"/pulls/{number}/merge", Do=style, delete_branch_after_merge=delete_branch)
            except Refused as error:
                if "try again later" not in str(error):
                    raise
                time.sleep(0.1)
            else:
                return self.call(by, "GET", f"/pulls/{number}")["merge_commit_sha"]


def revoke(gitea, user, token):
    login = {"Authorization": "Basic " + b64encode(f"{user}:{PASSWORD}".encode()).decode()}
    tokens = f"/api/v1/users/{user}/tokens"
    listed = (each for page in count(1) for each in gitea.request("GET", f"{tokens}?page={page}", login, None))
    found = next(each for each in listed if token.endswith(each["token_last_eight"]))
    gitea.request("DELETE", f"{tokens}/{found['id']}", login, {})
