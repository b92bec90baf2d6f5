"""Reach a real cluster from the workstation: its nodes by name, its ports through ssh, and its cloud as a user."""

from __future__ import annotations

import json
import os
import re
import socket
import subprocess
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import yaml

from quorate.cib.formats.pasted import pasted_text_hint
from quorate.cib.formats.yaml_source import read_text
from quorate.lab.cluster.clients import Endpoint, KeystoneLogin
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.cluster.ssh import SshRemote
from quorate.lib.errors import Failed, Problem
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result

if TYPE_CHECKING:
    from openstack.config.cloud_region import CloudRegion

_LOOPBACK = ("127.0.0.1", "::1", "localhost")
_FORWARD_TIMEOUT = 30.0


class NamedRemote:
    """Runs commands on a node by its Pacemaker name.

    It reaches only the hosts of *ssh*, and raises Problem if two hosts have the same node name.
    """

    def __init__(self, ssh: SshRemote) -> None:
        self._ssh = ssh
        self._hosts: dict[str, str] = {}
        for host, name in call_each(self._name_of, ssh.nodes).items():
            if name in self._hosts:
                raise Problem(f"{self._hosts[name]} and {host} both say that they are {name!r}; name each node once")
            self._hosts[name] = host
        self._forwards: dict[tuple[str, str, int], int] = {}
        self.nodes = tuple(self._hosts)

    def _name_of(self, host: str) -> str:
        with suppress(Unreachable):
            result = self._ssh.run(host, ["crm_node", "--name"], timeout=20)
            return result.out.strip() if result.rc == 0 else host
        return host

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        return self._ssh.run(self._hosts.get(node, node), argv, timeout=timeout, stdin=stdin, user=user)

    def reach(self, endpoint: Endpoint, through: Sequence[str]) -> list[Endpoint]:
        """Return *endpoint* if this host can connect to it.

        Otherwise return one ssh forwarding for each node in *through*.
        """
        if endpoint.address not in _LOOPBACK and _accepts(endpoint.address, endpoint.port):
            return [endpoint]
        forwardings = []
        for node in through:
            local_port = self._forward(node, endpoint.address, endpoint.port)
            label = node if endpoint.node == node else f"{endpoint.node} via {node}"
            forwardings.append(endpoint._replace(node=label, forwarded=local_port))
        return forwardings

    def _forward(self, node: str, host: str, port: int) -> int:
        """Return the local port of a forwarding that lasts as long as this program, also if *node* reboots."""
        if known := self._forwards.get((node, host, port)):
            return known
        with socket.create_server((_LOOPBACK[0], 0)) as unused:
            local: int = unused.getsockname()[1]

        start = partial(self._ssh.forward, self._hosts.get(node, node), local, host, port)

        def keep_open(process: subprocess.Popen[bytes]) -> None:
            while True:
                with process:
                    process.wait()
                time.sleep(1)
                process = start()

        threading.Thread(target=keep_open, args=(start(),), daemon=True, name="ssh-forward").start()
        if not any(_accepts(_LOOPBACK[0], local) for _ in Deadline(time, _FORWARD_TIMEOUT).polls(0.1)):
            raise Failed(f"ssh cannot forward to {host}:{port} through {node}: allow TCP forwarding in its sshd")
        self._forwards[node, host, port] = local
        return local


def addresses_of(host: str) -> set[str]:
    """Return the IP addresses to which *host* resolves on the workstation, or else only *host*."""
    with suppress(OSError, UnicodeError):
        return {str(address_info[4][0]) for address_info in socket.getaddrinfo(host, None)}
    return {host}


def _accepts(host: str, port: int) -> bool:
    try:
        socket.create_connection((host, port), 2).close()
    except OSError:
        return False
    return True


@dataclass(frozen=True)
class Cloud:
    """An entry of ``clouds.yaml``. *urls* has its ``auth_url`` and its endpoint overrides, by catalog type."""

    login: KeystoneLogin
    urls: Mapping[str, str]
    ca_file: str = ""
    region: str = ""
    interface: str = "public"


def read_cloud(path: Path, name: str | None) -> Cloud:
    """Let openstacksdk read the cloud *name*, or the only one, from the ``clouds.yaml`` at *path*. Raises Problem."""
    # openstacksdk is slow to import.
    from openstack.config import loader  # noqa: PLC0415

    candidates = (os.environ.get("OS_CLIENT_SECURE_FILE", ""), *loader.SECURE_FILES, str(path.parent / "secure.yaml"))
    secure = next((file for file in candidates if os.access(file, os.R_OK)), os.devnull)
    texts = {file: read_text(file) for file in (str(path), secure)}
    try:
        return _read_cloud(path, secure, texts, name)
    except Problem as problem:
        # A pasted character often gives valid YAML with another structure.
        found = {file: pasted_text_hint(text).removeprefix("; ") for file, text in texts.items()}
        hints = [f"; in {file}, {hint}" for file, hint in found.items() if hint]
        raise Problem(f"{problem}{''.join(hints)}") from None


def _read_cloud(path: Path, secure: str, texts: Mapping[str, str], name: str | None) -> Cloud:
    from keystoneauth1.exceptions import ClientException  # noqa: PLC0415
    from openstack.config import loader  # noqa: PLC0415
    from openstack.exceptions import SDKException  # noqa: PLC0415

    names = _cloud_names(str(path), texts[str(path)])
    secure_names = _cloud_names(secure, texts[secure])
    if not names:
        raise Problem(f"{path}: it has no entry under 'clouds'")
    chosen = name or (names[0] if len(names) == 1 else "")
    if chosen not in names + secure_names:
        raise Problem(f"{path}: choose one of its clouds with --cloud: {', '.join(names)}")
    place = f"{path} and {secure}: cloud {chosen}" if chosen in secure_names else f"{path}: cloud {chosen}"
    try:
        # If openstacksdk read the environment, OS_CLIENT_CONFIG_FILE would override *path*.
        config = loader.OpenStackConfig(config_files=[str(path)], secure_files=[secure], load_envvars=False)
        return _cloud_of(config.get_one(chosen), place)
    except (SDKException, ClientException, TypeError) as error:
        if "NoneType" in str(error):
            raise Problem(f"{place}: a key such as 'auth' has no value; check the indentation below it") from None
        # The error message could quote a mapping that contains a password.
        raise Problem(f"{place}: openstacksdk refuses it: {str(error).partition('{')[0].rstrip(': ')}") from None
    except (AttributeError, LookupError, ValueError):
        raise Problem(f"{place}: openstacksdk refuses it: a value has the wrong type, or a stray brace") from None


def _cloud_names(file: str, text: str) -> list[str]:
    """Return the clouds in the *text* of *file*. Raises Problem for a malformed file, which openstacksdk skips."""
    try:
        document = (json.loads if file.endswith(".json") else yaml.safe_load)(text)
        return [str(name) for name in (document or {}).get("clouds", {}).keys()]  # noqa: SIM118 (refuses a list)
    except yaml.MarkedYAMLError as error:
        # Leave out what the parser has found, because that could be a part of a password.
        problem = error.problem or ""
        cause = (
            problem.partition(", but")[0] if problem.startswith("expected") else re.sub(r" ['\"].*['\"]", "", problem)
        )
        line = f":{error.problem_mark.line + 1}" if error.problem_mark else ""
        start = f" {error.context} from line {error.context_mark.line + 1}" if error.context_mark else ""
        raise Problem(f"{file}{line}: invalid YAML{start}: {cause}") from None
    except json.JSONDecodeError as error:
        raise Problem(f"{file}:{error.lineno}: invalid JSON: {error.msg}") from None
    except AttributeError:
        raise Problem(f"{file}: must have the key 'clouds', with the clouds' names indented below it") from None
    except (yaml.YAMLError, RecursionError, ValueError):
        raise Problem(f"{file}: invalid YAML: it has a control character, an invalid date or too many levels") from None


def _cloud_of(region: CloudRegion, place: str) -> Cloud:
    """Return the cloud's settings.

    Raises Problem, prefixed with *place*, for settings that the drill does not support.
    """
    auth = {key: str(value) for key, value in region.config["auth"].items()}
    needs = "the drill needs a login with a password and a project"
    if region.config["auth_type"] not in ("password", "v3password"):
        raise Problem(f"{place}: auth_type is {region.config['auth_type']}; {needs}")
    try:
        user, project = _reference(auth, "user", "username"), _reference(auth, "project", "project_name")
        login = KeystoneLogin(user, auth["password"], project)
    except KeyError as error:
        raise Problem(f"{place}: {error} is missing; {needs}") from None
    overrides = (re.fullmatch(r"(.+)_endpoint(_override)?", key) for key in region.config)
    kinds = (override[1].replace("_", "-") for override in overrides if override)
    urls = {kind: url for kind in kinds if (url := region.get_endpoint(kind))}
    urls["identity"] = auth["auth_url"].rstrip("/").removesuffix("/v3") + "/v3"
    verify, client_certificate = region.get_requests_verify_args()
    if any(url.startswith("https:") for url in urls.values()):
        if not verify:
            raise Problem(f"{place}: the drill always verifies TLS; replace verify or insecure with cacert")
        if client_certificate:
            raise Problem(f"{place}: the drill cannot present a client certificate; use a cloud without cert")
    interface = region.get_interface("compute") or "public"
    preferred_interface = interface if isinstance(interface, str) else interface[0]
    return Cloud(
        login=login,
        urls=urls,
        ca_file=verify if isinstance(verify, str) else "",
        region=region.get_region_name("compute") or "",
        interface=preferred_interface.removesuffix("URL"),
    )


def _reference(auth: Mapping[str, str], kind: str, name_key: str) -> dict[str, object]:
    """Return the user or the project in the options *auth* of keystoneauth, as the Identity API takes it."""
    if f"{kind}_id" in auth:
        return {"id": auth[f"{kind}_id"]}
    keys = ((field, f"{prefix}_domain_{field}") for prefix in (kind, "default") for field in ("id", "name"))
    domain = next(({field: auth[key]} for field, key in keys if key in auth), {"id": "default"})
    return {"name": auth[name_key], "domain": domain}
