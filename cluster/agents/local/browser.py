"""Opens SWOOSH's web page in the user's browser, without putting the page's token into a command line, which every user
of the machine can read.

The browser is given a file that only the user can read, and that file redirects to the page. Jupyter does the same.
"""

import html
import os
import webbrowser
from pathlib import Path

from cluster.runtime.durable import replace_file_atomically
from cluster.security.secret_files import write_private_file

REDIRECT_FILE_NAME = "open-page.html"
_REDIRECT_HTML_TEMPLATE = """\
<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="refresh" content="0; url={url}">
<title>Opening SWOOSH</title>
<p><a href="{url}">Go on to the page</a></p>
</html>
"""


def is_remote_shell() -> bool:
    """Return whether the user has logged in with SSH, so that their browser runs on another machine."""
    return bool(os.environ.get("SSH_CONNECTION"))


def open_secret_url_in_browser(path: Path, url: str) -> bool:
    """Show an address that contains a token in a browser. Returns False if there is none that can run the page.

    The browser reads the address from the file ``path``, which sandboxed agents must not see. A confined browser, such
    as a Flatpak, may be unable to read it; that cannot be noticed here.

    Raises:
        OSError: the file cannot be written.
    """
    if is_remote_shell():
        return False
    with replace_file_atomically(path) as draft:
        draft.unlink(missing_ok=True)
        write_private_file(draft, _REDIRECT_HTML_TEMPLATE.format(url=html.escape(url)).encode())
    return open_public_url_in_browser(path.as_uri())


def open_public_url_in_browser(url: str) -> bool:
    """Open a URL that contains no secret in a browser. Return False if no browser can run the page."""
    os.environ.pop("TERM", None)  # with it, Python falls back to browsers for the terminal, which run no scripts
    return not is_remote_shell() and webbrowser.open(url, new=2)
