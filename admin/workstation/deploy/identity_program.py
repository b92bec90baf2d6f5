"""Compare Keystone with a description, correct it, or send a request through each endpoint. It runs on a node.

It reads one JSON object from standard input, so that no password is on a command line, and prints a JSON list of
sentences. :mod:`quorate.admin.workstation.deploy.identity` builds that object. Only the standard library is used.
See https://docs.openstack.org/api-ref/identity/v3/.
"""

from __future__ import annotations

import json
import re
import ssl
import sys
import urllib.error
import urllib.parse
import urllib.request
from typing import Any

TIMEOUT = 30
DOMAIN = {"domain_id": "default"}
MOVE = "change the {} endpoint {} to {}"
WRONG_PASSWORD = 3
"""The exit code if Keystone refuses the administrator's login."""


class Keystone:
    """A session of the user ``admin``. Without *applies*, changes are only listed."""

    def __init__(self, url: str, password: str, ca_file: str, applies: bool) -> None:
        context = ssl.create_default_context()
        if ca_file:
            context.load_verify_locations(ca_file)
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        self.opener, self.url, self.applies, self.token = urllib.request.build_opener(*handlers), url, applies, ""
        self.changes: list[str] = []
        user = {"name": "admin", "domain": {"id": "default"}}
        identity = {"methods": ["password"], "password": {"user": {**user, "password": password}}}
        self.login = self.call("POST", "/auth/tokens", {"auth": {"identity": identity, "scope": {"project": user}}})

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Send a request to a path in Keystone or to a URL, and return the JSON of the response. Exits on an error."""
        url = self.url + path if path.startswith("/") else path
        request = urllib.request.Request(url, None if body is None else json.dumps(body).encode(), method=method)
        request.add_header("Content-Type", "application/json")
        if self.token:
            request.add_header("X-Auth-Token", self.token)
        try:
            with self.opener.open(request, timeout=TIMEOUT) as response:
                self.token = self.token or response.headers["X-Subject-Token"]
                return json.loads(response.read() or "{}")
        except urllib.error.HTTPError as error:
            if error.code == 401 and not self.token:
                raise SystemExit(WRONG_PASSWORD) from None
            detail = " ".join(error.read().decode("utf-8", "replace").split())[:200]
            raise SystemExit(f"{method} {url} returned {error.code}: {detail}") from None
        except (OSError, ValueError) as error:
            raise SystemExit(f"{method} {url} failed: {error}") from None

    def change(self, description: str, method: str, path: str, body: Any = None) -> Any:
        """Record a change, and make it if that is wanted."""
        self.changes.append(description)
        return self.call(method, path, body) if self.applies else {}

    def ensure(self, kind: str, label: str, match: dict[str, str], initial: dict[str, str] | None = None) -> Any:
        """Return the object of *kind* with the fields *match*, creating it with the *initial* ones if there is none."""
        for entry in self.call("GET", f"/{kind}s?{urllib.parse.urlencode(match)}")[f"{kind}s"]:
            if all(entry.get(key) == value for key, value in match.items()):
                return entry
        fields = {**match, **(initial or {})}
        return self.change(f"create the {kind} {label}", "POST", f"/{kind}s", {kind: fields}).get(kind, {"id": "new"})

    def add_user(self, name: str, password: str, project: str, roles: list[str]) -> None:
        """An existing user keeps the password, because a change would revoke the user's tokens."""
        project_id = self.ensure("project", project, {"name": project, **DOMAIN})["id"]
        user = self.ensure("user", name, {"name": name, **DOMAIN}, {"password": password})["id"]
        path = f"/projects/{project_id}/users/{user}/roles"
        if "new" not in (project_id, user):
            assigned = [assignment["name"] for assignment in self.call("GET", path)["roles"]]
            for role in (wanted for wanted in roles if wanted not in assigned):
                role_id = self.ensure("role", role, {"name": role})["id"]
                self.change(f"give {name} the role {role}", "PUT", f"{path}/{role_id}")

    def add_service(self, name: str, kind: str, region: str, urls: dict[str, str]) -> None:
        """Register the service, and make the URL of each interface in *region* the given one."""
        service = self.ensure("service", name, {"type": kind}, {"name": name})["id"]
        for interface, url in urls.items():
            match = {"service_id": service, "interface": interface, "region_id": region}
            endpoint = self.ensure("endpoint", f"{url} ({interface})", match, {"url": url})
            if endpoint.get("url", url) != url:
                description = MOVE.format(interface, endpoint["url"], url)
                self.change(description, "PATCH", f"/endpoints/{endpoint['id']}", {"endpoint": {"url": url}})

    def disable_users(self, names: list[str]) -> None:
        """Disable those of the users *names* that exist. Unlike a deletion, that can be undone."""
        for name in names:
            for user in self.call("GET", f"/users?name={name}&domain_id=default&enabled=true")["users"]:
                self.change(f"disable the user {name}", "PATCH", f"/users/{user['id']}", {"user": {"enabled": False}})

    def use_endpoints(self, region: str, requests: dict[str, str]) -> list[str]:
        """Send the request for its type to each URL that the token's catalog has in *region*, and return the URLs."""
        used = {
            endpoint["url"]: requests[service["type"]]
            for service in self.login["token"]["catalog"]
            for endpoint in service["endpoints"]
            if service["type"] in requests and endpoint["region_id"] == region and re.match("https?:", endpoint["url"])
        }
        for url, path in used.items():
            self.call("GET", url + path)
        return list(used)


def main() -> None:
    """Do what standard input asks for."""
    wanted = json.load(sys.stdin)
    keystone = Keystone(wanted["url"], wanted["password"], wanted["ca_file"], wanted.get("applies", False))
    for user in wanted.get("users", ()):
        keystone.add_user(**user)
    for service in wanted.get("services", ()):
        keystone.add_service(region=wanted["region"], **service)
    keystone.disable_users(wanted.get("disable", []))
    print(json.dumps(keystone.changes + keystone.use_endpoints(wanted["region"], wanted.get("requests", {}))))


if __name__ == "__main__":
    main()
