"""How the files of the page are sent. A node and the page server of `swoosh up` send them alike.

The Content-Security-Policy lets the browser load nothing from other hosts and run no other script, so text that users
and agents wrote stays text.
"""

MEDIA = {"html": "text/html", "css": "text/css", "js": "text/javascript", "svg": "image/svg+xml"}
"""The media type for each ending of a file name."""
HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
    "img-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    "Cache-Control": "no-cache",
}
