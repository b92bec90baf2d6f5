"""The directory on the workstation that has a cluster's secrets, and that records what has been deployed."""

from __future__ import annotations

import hashlib
import os
import stat
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec
from lxml import etree

from quorate.admin.workstation.deploy.nodes.survey import CorosyncConf
from quorate.admin.workstation.deploy.revision import SiteRecord
from quorate.admin.workstation.deploy.site.keys import FERNET_KEYS
from quorate.admin.workstation.nodeconfig import corosync, output, tls
from quorate.cib.formats.files import write_atomically
from quorate.cib.scheduler.runner import parse
from quorate.cib.topology.cluster_tls import tls_of_cluster
from quorate.cib.topology.model import TlsMode
from quorate.cib.topology.tls import CA_FILE
from quorate.lib.errors import Problem

CLOUDS = "clouds.yaml"
RECORD = "revision.json"
DEPLOYED_CIB = "deployed-cib.xml"
"""The file that tells the next run which objects of the live CIB came from the topology.

The file can contain a fence password.
"""
REPLACED = "replaced-secrets"
"""The directory with the earlier values of replaced or removed secrets, in one subdirectory for each revision."""

# The record must stay with the secrets: if Git updated only the record, outdated secrets would count as current.
# The patterns with a dot are the temporary files that an interruption can leave behind.
_IGNORED = (
    *(f"/{name}" for name in (CLOUDS, DEPLOYED_CIB, RECORD, REPLACED, "secrets", "nodes")),
    *(f"/.{name}*" for name in (CLOUDS, DEPLOYED_CIB, RECORD, "new-secrets", "render-")),
)


@dataclass(frozen=True)
class SiteState:
    """What the site directory at *path* knows about its cluster.

    Attributes:
        corosync_key: The SHA-256 of the site's key for Corosync, or "".
        addresses: The addresses of the nodes for which the directory was last used.
        is_deployed: Whether a CIB has been loaded from the directory.
    """

    path: Path
    record: SiteRecord | None = None
    corosync_key: str = ""
    addresses: frozenset[str] = frozenset()
    is_deployed: bool = False


class SiteDirectory:
    """The directory at *path*, which need not exist yet. Each method raises Problem, naming the file."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.secrets_path = path / "secrets"

    @contextmanager
    def _access(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise Problem(f"cannot use {error.filename or self.path} ({error.strerror})") from None

    def state(self) -> SiteState:
        """Return the site's record, the digest of its Corosync key, and the addresses of its nodes."""
        key = self.secrets().get(corosync.KEY_SECRET)
        with self._access():
            record = self._record()
            return SiteState(
                self.path,
                record,
                corosync_key=hashlib.sha256(key).hexdigest() if key else "",
                addresses=frozenset(record.addresses if record else self._rendered_addresses()),
                is_deployed=(self.path / DEPLOYED_CIB).exists(),
            )

    def _record(self) -> SiteRecord | None:
        path = self.path / RECORD
        try:
            return msgspec.json.decode(path.read_bytes(), type=SiteRecord) if path.exists() else None
        except msgspec.DecodeError as error:
            raise Problem(
                f"{path}: {error}. Restore that file, or delete it and use `quorate deploy --adopt`"
            ) from None

    def _rendered_addresses(self) -> Iterator[str]:
        """Yield the addresses in the rendered corosync.conf, because ``quorate config render`` writes no record."""
        for path in self.path.glob(f"nodes/*/files{corosync.CONFIGURATION}"):
            with suppress(ValueError):
                nodes = CorosyncConf.parse(path.read_text(encoding="utf-8")).nodes
                yield from (node.addresses[0] for node in nodes.values())

    def save_record(self, record: SiteRecord) -> None:
        """Write *record* to disk, creating the directory if necessary."""
        self.write(RECORD, msgspec.json.format(msgspec.json.encode(record)).decode() + "\n")

    def secrets(self) -> dict[str, bytes]:
        """Return the files in ``secrets`` by their relative names."""
        with self._access():
            for directory in (self.path, self.secrets_path):
                _require_trusted(directory)
            return output.read_secrets(self.secrets_path)

    def default_tls(self) -> TlsMode:
        """Return the TLS mode for a topology without the key ``tls``.

        An existing site without TLS stays without TLS.
        """
        secrets = self.secrets()
        if corosync.KEY_SECRET not in secrets:
            return TlsMode.SERVICES
        # The secrets are the last resort: they keep their CA after TLS has been switched off, and lack it while the
        # operator has it generated anew.
        by_secrets = TlsMode.SERVICES if tls.CA_SECRET in secrets else TlsMode.SST
        # If the deployed CIB is unreadable, the deployment reports the error later.
        with suppress(Problem):
            if (deployed := self.deployed_cib()) is not None:
                return tls_of_cluster(deployed, without_services=by_secrets)
        with self._access():
            if not any(self.path.glob(f"nodes/*/files{corosync.CONFIGURATION}")):
                return by_secrets
            return TlsMode.SERVICES if any(self.path.glob(f"nodes/*/files{CA_FILE}")) else TlsMode.SST

    def save_secrets(self, values: Mapping[str, bytes]) -> None:
        """Make *values* the content of ``secrets``.

        The replaced values are kept, except for Fernet keys, which expire.
        """
        replaced = {
            name: value
            for name, value in self.secrets().items()
            if values.get(name) != value and not name.startswith((f"{FERNET_KEYS}/", "."))
        }
        with self._access():
            self._create()
            if replaced:
                record = self._record()
                archive = self.path / REPLACED / str(record.revision if record else 0)
                output.replace_secrets(archive, replaced | output.read_secrets(archive / "secrets"))
            output.replace_secrets(self.path, values)

    def fernet_key_ages(self) -> dict[str, float]:
        """Return each Fernet key's age in seconds, by the name of the secret.

        The age counts from the time at which the last node got the key as its primary.
        """
        with self._access():
            paths = self.secrets_path.glob(f"{FERNET_KEYS}/*")
            return {f"{FERNET_KEYS}/{path.name}": time.time() - path.stat().st_mtime for path in paths}

    def touch_primary_fernet_key(self) -> None:
        """Reset the age of the primary Fernet key, because a node gets that key only now.

        Until now, that node has issued tokens with the previous key.
        """
        with self._access():
            if paths := list(self.secrets_path.glob(f"{FERNET_KEYS}/*")):
                os.utime(max(paths, key=lambda path: int(path.name)))

    def deployed_cib(self) -> etree._Element | None:
        """Return the CIB of the topology that was last deployed, if any."""
        path = self.path / DEPLOYED_CIB
        with self._access():
            try:
                return parse(path.read_text(encoding="utf-8", errors="replace")) if path.exists() else None
            except Problem as problem:
                raise Problem(f"{path}: {problem}. Restore that file, or delete it") from None

    def write(self, name: str, text: str) -> None:
        """Replace the file *name* atomically. Only the current user can read it."""
        with self._access():
            self._create()
        write_atomically(self.path / name, text, private=True)

    def _create(self) -> None:
        """Create the site directory, and make its ``.gitignore`` exclude the secrets before any is written.

        The operator's own patterns in that file are kept.
        """
        self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        path = self.path / ".gitignore"
        lines = path.read_text(encoding="utf-8", errors="surrogateescape").splitlines() if path.exists() else []
        if missing := [pattern for pattern in _IGNORED if pattern not in lines]:
            write_atomically(path, "\n".join([*lines, "# Quorate keeps the cluster's secrets here.", *missing, ""]))


def _require_trusted(directory: Path) -> None:
    """Raise Problem if another account could replace the secrets in *directory*. Raises OSError."""
    if not directory.exists():
        return
    status = directory.stat()
    if str(status.st_uid) not in ("0", str(os.geteuid()), os.environ.get("SUDO_UID")):
        raise Problem(f"{directory} belongs to another account, so its secrets are not used. Run this as its owner")
    if status.st_mode & stat.S_IWOTH:
        raise Problem(f"every account can change {directory}, so its secrets are not used. Check it, and run chmod o-w")
