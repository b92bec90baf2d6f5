"""Log in to Horizon as admin, and load the page that follows. If that fails, exit with the reason.

Standard input is a JSON object with the server's ``url``, the ``password``, and a ``ca_file`` that may be empty.
"""

import html
import http.client
import json
import re
import ssl
import sys
import urllib.error
import urllib.parse
import urllib.request

TIMEOUT = 60


def read(opener: urllib.request.OpenerDirector, request: urllib.request.Request | str) -> tuple[str, str]:
    """Follow the redirections, and return the last URL and its page."""
    with opener.open(request, timeout=TIMEOUT) as response:
        return response.url, response.read().decode("utf-8", "replace")


def login_page(opener: urllib.request.OpenerDirector, server: str) -> tuple[str, str]:
    """Like read(), for the login form. Debian's sites serve Horizon at either of two paths."""
    try:
        return read(opener, f"{server}/horizon/auth/login/")
    except urllib.error.HTTPError as error:
        if error.code != 404:
            raise
    return read(opener, f"{server}/auth/login/")


def log_in(opener: urllib.request.OpenerDirector, server: str, password: str) -> None:
    """Exit unless the login leads to a page without an error message."""
    login, page = login_page(opener, server)
    if urllib.parse.urlsplit(login).hostname != urllib.parse.urlsplit(server).hostname:
        sys.exit(f"the login page redirects to another host, at {login}")
    form = {"username": "admin", "password": password, "domain": "Default", "auth_type": "credentials"}
    form |= {"region": "default", **dict(re.findall(r'name="(csrfmiddlewaretoken|region)" value="([^"]+)"', page))}
    url, page = read(opener, urllib.request.Request(login, urllib.parse.urlencode(form).encode(), {"Referer": login}))
    # Ignore scripts and noscript elements, which contain error templates and a JavaScript warning on every page.
    page = re.sub(r"(?s)<(script|noscript)\b.*?</\1>", "", page)
    if alert := re.search(r'(?s)class="[^"]*\balert-danger\b[^>]*>(.*?)</div>', page):
        text = html.unescape(re.sub(r"<[^>]*>", " ", alert[1]))
        sys.exit(f"{url} shows '{' '.join(text.split())[:200]}'")
    if "/auth/logout/" not in page:
        sys.exit(f"the login has led to {url} without a session")


def main() -> None:
    wanted = json.load(sys.stdin)
    try:
        context = ssl.create_default_context()
        if wanted["ca_file"]:
            context.load_verify_locations(wanted["ca_file"])
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=context),
            urllib.request.HTTPCookieProcessor(),
        )
        log_in(opener, wanted["url"], wanted["password"])
    except urllib.error.HTTPError as error:
        sys.exit(f"{error.url} returned {error.code}")
    except (OSError, ValueError, http.client.HTTPException) as error:
        sys.exit(f"a request to {wanted['url']} failed: {error}")


if __name__ == "__main__":
    main()
