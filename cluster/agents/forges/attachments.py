"""Downloads the attachments of issues from each kind of forge.

The token goes only into the first request, whose URL is built from the API's address. A redirect is followed without
the token, and only to the forge's own storage.
"""

import re
from abc import abstractmethod
from email.message import Message
from html import unescape
from urllib.parse import quote, urljoin

from cluster.agents.forges.http import ForgeHttpClient
from cluster.agents.forges.interface import AttachmentStorage, ForgeAddress, ForgeError
from cluster.agents.forges.policy.attachments import (
    DownloadedFile,
    DownloadFailure,
    ListedFile,
    StoredFile,
    is_safe_file_name,
    is_storage_url,
)
from cluster.agents.policy.lenient_json import LenientJson
from swoosh.client.transport import HttpReply

_REDIRECTS_MAX = 3
_RENDERED_TEXT_BYTES_MAX = 4 << 20


class _ForgeStorage(AttachmentStorage):
    """Is the base class of each forge's storage. ``AttachmentStorage`` describes the public methods."""

    def __init__(self, address: ForgeAddress, http: ForgeHttpClient) -> None:
        self._address = address
        self._http = http

    async def list_files_below_texts(self, number: int) -> list[ListedFile]:
        return []

    async def download(
        self, file: StoredFile, number: int, comment: str | None, bytes_max: int
    ) -> DownloadedFile | DownloadFailure:
        if file.name is not None and not is_safe_file_name(file.name):
            return DownloadFailure.UNSAFE_NAME
        try:
            result = await self._download(file, number, comment, bytes_max)
        except ForgeError:
            return DownloadFailure.FORGE_FAILED
        if isinstance(result, DownloadFailure):
            return result
        name = file.name or _read_file_name(result)
        if name is not None and not is_safe_file_name(name):
            return DownloadFailure.UNSAFE_NAME
        return DownloadedFile(name, result.body)

    @abstractmethod
    async def _download(
        self, file: StoredFile, number: int, comment: str | None, bytes_max: int
    ) -> HttpReply | DownloadFailure:
        """Request the file in the way of this forge."""

    async def _fetch(self, url: str, bytes_max: int, *, with_token: bool) -> HttpReply | DownloadFailure:
        reply = await self._http.download_start(url, bytes_max + 1, with_token=with_token)
        for _ in range(_REDIRECTS_MAX):
            if not _is_redirect(reply):
                break
            try:
                url = urljoin(url, reply.headers.get("location", ""))
            except ValueError:
                return DownloadFailure.REDIRECTED
            if not self._is_own_storage(url):
                return DownloadFailure.REDIRECTED
            reply = await self._http.download_start(url, bytes_max + 1, with_token=False)
        if _is_redirect(reply):
            return DownloadFailure.REDIRECTED
        if reply.status == 429 or reply.status >= 500:
            return DownloadFailure.FORGE_FAILED
        if reply.status != 200 or _is_web_page(reply):
            return DownloadFailure.NOT_FOUND
        return DownloadFailure.TOO_LARGE if len(reply.body) > bytes_max else reply

    def _is_own_storage(self, url: str) -> bool:
        return is_storage_url(url, self._address.site) or is_storage_url(url, self._address.api)


class GitHubStorage(_ForgeStorage):
    """Downloads from GitHub, whose API has no route for attachments.

    In a private repository, the web pages refuse fine-grained tokens and those of apps. But the API renders a text with
    signed addresses of its pictures, which need no token.
    """

    async def _download(
        self, file: StoredFile, number: int, comment: str | None, bytes_max: int
    ) -> HttpReply | DownloadFailure:
        if file.public_url:
            return await self._fetch(file.public_url, bytes_max, with_token=False)
        api = self._address.api
        site = api.removesuffix("/api/v3") if api.endswith("/api/v3") else api.replace("://api.", "://", 1)
        is_known_site = api.endswith("/api/v3") or site == self._address.site
        url = f"{site if is_known_site else self._address.site}{file.folder}{quote(file.name or '', safe='')}"
        result = await self._fetch(url, bytes_max, with_token=is_known_site)
        if result is not DownloadFailure.NOT_FOUND or file.name:
            return result
        signed = await self._find_signed_url(file, number, comment)
        return await self._fetch(signed, bytes_max, with_token=False) if signed else result

    async def _find_signed_url(self, file: StoredFile, number: int, comment: str | None) -> str | None:
        path = f"/issues/comments/{comment.rpartition('-')[2]}" if comment else f"/issues/{number}"
        url = self._http.repository_url + path
        reply = await self._http.download_start(
            url, _RENDERED_TEXT_BYTES_MAX, with_token=True, accept="application/vnd.github.html+json"
        )
        html = LenientJson.from_json_bytes(reply.body)["body_html"].text
        urls = map(unescape, re.findall(r'<(?:img|video) [^>]*?(?<![\w-])src="([^"]+)"', html))
        signed = (each for each in urls if file.id in each.partition("?")[0] and "?" in each)
        return next(filter(self._is_own_storage, signed), None)


class GitLabStorage(_ForgeStorage):
    """Downloads from GitLab, whose API has served a project's uploads since version 17.4."""

    async def _download(
        self, file: StoredFile, number: int, comment: str | None, bytes_max: int
    ) -> HttpReply | DownloadFailure:
        url = f"{self._http.repository_url}/uploads/{file.id}/{quote(file.name or '', safe='')}"
        return await self._fetch(url, bytes_max, with_token=True)


class GiteaStorage(_ForgeStorage):
    """Downloads from Gitea, whose web pages accept the token for attachments."""

    async def list_files_below_texts(self, number: int) -> list[ListedFile]:
        texts: dict[str | None, LenientJson] = {None: await self._http.get(f"/issues/{number}")}
        for each in await self._http.list_all_items(f"/issues/{number}/comments"):
            texts[f"comment-{each['id'].number}"] = each
        return [
            ListedFile(StoredFile(each["uuid"].text, each["name"].text), comment, each["created_at"].as_epoch_ms)
            for comment, text in texts.items()
            for each in text["assets"].as_objects
        ]

    async def _download(
        self, file: StoredFile, number: int, comment: str | None, bytes_max: int
    ) -> HttpReply | DownloadFailure:
        site = self._address.api.removesuffix("/api/v1")
        repository = self._http.repository_url.removeprefix(self._http.build_api_url("/repos"))
        url = f"{site}{repository}/attachments/{quote(file.id, safe='')}"
        return await self._fetch(url, bytes_max, with_token=True)


def _is_redirect(reply: HttpReply) -> bool:
    return 300 <= reply.status < 400


def _is_web_page(reply: HttpReply) -> bool:
    """Return whether the response is a page, such as the one for signing in, and no file."""
    return reply.headers.get("content-type", "").startswith("text/html") and "content-disposition" not in reply.headers


def _read_file_name(reply: HttpReply) -> str | None:
    header = Message()
    header["content-disposition"] = reply.headers.get("content-disposition", "")
    return header.get_filename() or None
