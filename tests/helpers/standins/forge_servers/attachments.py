"""Stand-ins for GitHub and GitLab that also store attachments, and `attach`, which works at the real Gitea too.

Both are private repositories. GitHub's pages redirect to a signed address, and refuse a fine-grained token. GitLab's
pages accept no token at all.
"""

import json
import re
import urllib.request
import uuid
from urllib.parse import quote

from tests.helpers.standins.forge_servers.github import GitHubServer
from tests.helpers.standins.forge_servers.gitlab import GitLabServer
from tests.helpers.standins.forge_servers.server import Answer, route

PICTURE = bytes.fromhex(
    "89504e470d0a1a0a0000000d4948445200000001000000010802000000907753de"
    "0000000c49444154789c63f8cfc0000003010100c9fe92ef0000000049454e44ae426082"
)
"""One red pixel, as PNG."""


class _Uploads:
    def __init__(self, *given, **named):
        super().__init__(*given, **named)
        self.uploads = {}

    def _store(self, content):
        key = uuid.UUID(int=next(self._ids) << 64)
        self.uploads[key] = content
        return key

    def _find_upload(self, key):
        if key not in self.uploads:
            raise Answer(404, {"message": "Not Found"})
        return self.uploads[key]


class GitHubWithAttachments(_Uploads, GitHubServer):
    def attach(self, name, content):
        key = self._store(content)
        where = f"assets/{key}" if name.endswith(".png") else f"files/{key.int >> 64}/{quote(name, safe='')}"
        return f"{self.site}/user-attachments/{where}"

    def _sign(self, key):
        return f"{self.site}/storage/uploads/{key}?jwt=signed&expires=300"

    def _render(self, text):
        keys = re.findall(r"/user-attachments/assets/([\w-]+)", text)
        return "".join(f'<img src="{self._sign(key).replace("&", "&amp;")}" alt="Image">' for key in keys)

    def _issue(self, item):
        return super()._issue(item) | {"body_html": self._render(item.text or "")}

    @route("GET", r"~/issues/comments/(\d+)")
    def get_rendered_comment(self, call, number):
        (entry,) = (each for item in self.items.values() for each in item.history if each.id == int(number))
        return {"id": entry.id, "body_html": self._render(entry.text)}

    @route("GET", r"/user-attachments/(assets|files)/([\w-]+)(?:/[^/]+)?")
    def get_attachment(self, call, kind, key):
        if self.is_fine_grained:
            raise Answer(404, b"Not Found")
        raise Answer(302, b"", location=self._sign(key if kind == "assets" else uuid.UUID(int=int(key) << 64)))

    @route("GET", r"/storage/uploads/([\w-]+)")
    def get_signed_upload(self, call, key):
        if call.query != {"jwt": "signed", "expires": "300"}:
            raise Answer(403, b"Request has expired")
        raise Answer(200, self._find_upload(uuid.UUID(key)))


class GitLabWithAttachments(_Uploads, GitLabServer):
    """`confidential` has the numbers of such issues. A comment that begins with `Internal:` is an internal note."""

    confidential = ()

    def attach(self, name, content):
        return f"/uploads/{self._store(content).hex}/{quote(name, safe='')}"

    def _document(self, item):
        return super()._document(item) | {"confidential": item.number in self.confidential}

    def _notes(self, item):
        return [each | {"internal": each["body"].startswith("Internal:")} for each in super()._notes(item)]

    @route("GET", r"~/uploads/([0-9a-f]{32})/([^/]+)")
    def get_upload(self, call, secret, name):
        raise Answer(200, self._find_upload(uuid.UUID(secret)), content_disposition=f'attachment; filename="{name}"')


def attach(place, by, number, name, content):
    """Upload a file for the issue `number`, and return the address that the forge's editor would insert."""
    if isinstance(place, _Uploads):
        return place.attach(name, content)
    heading = f'--part\r\nContent-Disposition: form-data; name="attachment"; filename="{name}"\r\n\r\n'
    request = urllib.request.Request(
        f"{place.gitea.url}/api/v1/repos/{place.path}/issues/{number}/assets?name={quote(name, safe='')}",
        heading.encode() + content + b"\r\n--part--\r\n",
        {"Content-Type": "multipart/form-data; boundary=part", "Authorization": f"token {place.gitea.tokens[by]}"},
    )
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
        return f"/attachments/{json.load(response)['uuid']}"
