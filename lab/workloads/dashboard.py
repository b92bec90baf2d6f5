"""A Horizon user session: fetch the login page, log in, open a protected page, log out."""

from __future__ import annotations

import http.client
import itertools
import re
import time
import urllib.parse
from collections.abc import Generator, Iterator
from http.cookies import CookieError, SimpleCookie
from typing import TYPE_CHECKING, Any

from quorate.lab.cluster.clients import Endpoint, KeystoneLogin
from quorate.lab.workloads.base import Call, LoadProfile, Refused
from quorate.lab.workloads.http import Http, HttpReply, UnexpectedStatus
from quorate.lib.errors import Failed
from quorate.lib.untrusted import printable

if TYPE_CHECKING:
    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

PORT = 80
LOGIN = "/horizon/auth/login/"
LOGOUT = "/horizon/auth/logout/"
PROTECTED_PAGE = "/horizon/project/api_access/"
"""A cheap page that requires a login."""
_FIRST_PAGE_TIMEOUT = 120
_MAX_REDIRECTIONS = 5
_CSRF_TOKEN = re.compile(r'name="csrfmiddlewaretoken" value="([^"]+)"')
_REGION = re.compile(r'name="region" value="([^"]*)"')


class NotLoggedIn(Exception):
    """The dashboard responded, but the login did not succeed."""


class Dashboard:
    """Operation: ``login`` N, the complete sequence. Measures only availability."""

    name = "dashboard"
    description = "log in, open a protected page and log out"
    service = "dashboard"
    pure = frozenset({"login"})
    profile = LoadProfile(rate=0.7)

    def __init__(self) -> None:
        self._login = KeystoneLogin({}, "", {})

    def prepare(self, cluster: ClusterUnderTest) -> None:
        """Load the page that follows the login.

        Load the page only once, because the page is too expensive for every operation.

        Raises Failed if no endpoint serves it.
        """
        self._login = cluster.api_login()
        reasons = []
        for endpoint in cluster.endpoints(self.service):
            try:
                self.open().load_first_page(endpoint, _FIRST_PAGE_TIMEOUT)
                return
            except (NotLoggedIn, Refused, UnexpectedStatus, OSError, ValueError, http.client.HTTPException) as error:
                reasons.append(f"{endpoint.address}: {printable(str(error))}")
        raise Failed(f"the page after Horizon's login does not load ({'; '.join(reasons)}). See Apache's error log")

    def open(self) -> DashboardSession:
        return DashboardSession(self._login)

    def ops(self) -> Iterator[Call]:
        for number in itertools.count():
            yield Call("login", number)

    def final(self) -> Generator[Call, Op, None]:
        yield from ()

    def checkers(self) -> tuple[Checker, ...]:
        return ()


class DashboardSession:
    def __init__(self, login: KeystoneLogin) -> None:
        self._login = login
        self._http = Http(PORT)

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        browser = _Browser(self._http, endpoint, time.monotonic() + timeout)
        self._log_in(browser)
        _expect_session(browser.request("GET", PROTECTED_PAGE), PROTECTED_PAGE)
        browser.request("GET", LOGOUT).expect(200, 302)

    def load_first_page(self, endpoint: Endpoint, timeout: float) -> None:
        """Log in and follow the redirections, within *timeout* seconds. Raises NotLoggedIn if that page fails."""
        browser = _Browser(self._http, endpoint, time.monotonic() + timeout)
        reply = self._log_in(browser)
        root = "/horizon" if endpoint.root is None else endpoint.root
        for _ in range(_MAX_REDIRECTIONS):
            path = urllib.parse.urlsplit(reply.header("Location")).path
            reply = browser.request("GET", f"/horizon/{path.removeprefix(root).lstrip('/')}")
            if not reply.header("Location"):
                break
        _expect_session(reply, path)
        browser.request("GET", LOGOUT).expect(200, 302)

    def _log_in(self, browser: _Browser) -> HttpReply:
        page = browser.request("GET", LOGIN).expect(200).body.decode("utf-8", "replace")
        csrf_token = _CSRF_TOKEN.search(page)
        region = _REGION.search(page)
        if csrf_token is None:
            raise NotLoggedIn("the login page has no form")
        form = {
            "csrfmiddlewaretoken": csrf_token[1],
            "region": region[1] if region else "default",
            "username": self._login.user.get("name"),
            "password": self._login.password,
        }
        reply = browser.request("POST", LOGIN, urllib.parse.urlencode(form))
        if reply.status != 302:
            raise NotLoggedIn("the login was rejected")
        return reply

    def interrupt(self) -> None:
        self._http.interrupt()

    def close(self) -> None:
        self._http.close()


def _expect_session(reply: HttpReply, path: str) -> None:
    # Without a session there is a redirection to the login page.
    if reply.status != 200 or b"/auth/logout/" not in reply.body:
        raise NotLoggedIn(f"status {reply.status} for {path}")


class _Browser:
    """Sends requests to one node and keeps its cookies."""

    def __init__(self, http: Http, endpoint: Endpoint, deadline: float) -> None:
        self._http = http
        self._endpoint = endpoint
        self._deadline = deadline
        self._cookies: dict[str, str] = {}

    def request(self, method: str, path: str, form: str | None = None) -> HttpReply:
        remaining = self._deadline - time.monotonic()
        if remaining <= 0:
            raise TimeoutError(f"timed out before requesting {path}")
        headers = {"Referer": f"{self._endpoint.scheme}://{self._endpoint.address}{LOGIN}"}
        if self._cookies:
            headers["Cookie"] = "; ".join(f"{name}={value}" for name, value in self._cookies.items())
        if form is not None:
            headers["Content-Type"] = "application/x-www-form-urlencoded"
        reply = self._http.request(self._endpoint, method, path, remaining, headers=headers, body=form)
        for name, value in reply.headers:
            if name.lower() == "set-cookie":
                self._store_cookies(value)
        return reply

    def _store_cookies(self, text: str) -> None:
        try:
            # coded_value preserves the server's quoting.
            self._cookies.update({name: morsel.coded_value for name, morsel in SimpleCookie(text).items()})
        except CookieError:
            pass
