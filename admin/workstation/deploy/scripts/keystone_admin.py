"""Compare Keystone with a description, correct it, or send a request through each endpoint. It runs on a node.

It reads one JSON object from standard input, so that no password is on a command line, and prints a JSON list of
sentences. services/keystone.py builds that object.
See https://docs.openstack.org/api-ref/identity/v3/.
"""

from __future__ import annotations

import json
import re
import sys
import tempfile
import urllib.parse
from pathlib import Path
from typing import Any

from keystoneauth1 import exceptions
from keystoneauth1.identity import v3
from keystoneauth1.session import Session

TIMEOUT = 30
SYSTEM_CAS = "/etc/ssl/certs/ca-certificates.crt"
DOMAIN = {"domain_id": "default"}
MOVE = "change the {} endpoint {} to {}"
WRONG_PASSWORD = 3
"""The exit code if Keystone refuses the administrator's login."""


class Keystone:
    """A session of the user ``admin``. Without *applies*, changes are only listed."""

    def __init__(self, url: str, password: str, *, ca_bundle: str, applies: bool) -> None:
        self.url = url
        self.applies = applies
        self.changes: list[str] = []
        login = v3.Password(
            auth_url=url,
            username="admin",
            password=password,
            user_domain_id="default",
            project_name="admin",
            project_domain_id="default",
        )
        self.session = Session(auth=login, verify=ca_bundle, timeout=TIMEOUT, user_agent="quorate")
        # Ignore any HTTP proxy in root's environment. That proxy is meant for apt, and must not get the password.
        self.session.session.trust_env = False
        try:
            self.catalog = login.get_access(self.session).service_catalog.catalog
        except exceptions.Unauthorized:
            raise SystemExit(WRONG_PASSWORD) from None
        except exceptions.ClientException as error:
            raise SystemExit(describe_failure(f"POST {url}/auth/tokens", error)) from None

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Send a request to a path in Keystone or to a URL, and return the JSON of the response. Exits on an error."""
        url = self.url + path if path.startswith("/") else path
        # Use a new connection. uWSGI can close one without notice, and HAProxy closes an idle one after 1 s.
        self.session.session.close()
        try:
            response = self.session.request(url, method, json=body, allow_reauth=False)
            return json.loads(response.content or "{}")
        except (exceptions.ClientException, ValueError) as error:
            raise SystemExit(describe_failure(f"{method} {url}", error)) from None

    def change(self, description: str, method: str, path: str, body: Any = None) -> Any:
        """Add *description* to the list of changes, and send the request unless changes are only listed."""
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
        """Create the user if it is missing, with its *roles* in *project*.

        An existing user keeps the password, because a change would revoke the user's tokens.
        """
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
        """Send a request to each URL that the token's catalog has in *region*, and return the URLs.

        *requests* has the path to request for each service type.
        """
        used = {
            endpoint["url"]: requests[service["type"]]
            for service in self.catalog
            for endpoint in service["endpoints"]
            if service["type"] in requests and endpoint["region_id"] == region and re.match("https?:", endpoint["url"])
        }
        for url, path in used.items():
            self.call("GET", url + path)
        return list(used)


def describe_failure(request: str, error: Exception) -> str:
    """Return one line with what the server has answered to *request*, or with why it has not."""
    if isinstance(error, exceptions.HttpError) and error.response is not None:
        return f"{request} returned {error.response.status_code}: {' '.join(error.response.text.split())[:200]}"
    # Report the innermost cause, because the library's own message first repeats the URL several times.
    cause: BaseException = error
    while cause.__context__:
        cause = cause.__context__
    return f"{request} failed: {cause}"


def main() -> None:
    """Carry out the JSON request on standard input."""
    wanted = json.load(sys.stdin)
    # Combine the CAs, because keystoneauth takes only one file. A public endpoint can need the system's CAs, and an
    # internal endpoint the site's CA.
    with tempfile.NamedTemporaryFile() as bundle:
        for path in (SYSTEM_CAS, wanted["ca_file"]):
            if Path(path).is_file():
                bundle.write(Path(path).read_bytes() + b"\n")
        bundle.flush()
        keystone = Keystone(
            wanted["url"], wanted["password"], ca_bundle=bundle.name, applies=wanted.get("applies", False)
        )
        for user in wanted.get("users", ()):
            keystone.add_user(**user)
        for service in wanted.get("services", ()):
            keystone.add_service(region=wanted["region"], **service)
        keystone.disable_users(wanted.get("disable", []))
        print(json.dumps(keystone.changes + keystone.use_endpoints(wanted["region"], wanted.get("requests", {}))))


if __name__ == "__main__":
    main()
