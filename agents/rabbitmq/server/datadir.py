"""A broker's data directory. Missing, empty or corrupt state files mean an unknown state, never an empty node."""

from __future__ import annotations

import re

from quorate.agents.common.rebuild import SET_ASIDE, Replica
from quorate.agents.rabbitmq.server.environment import DEFAULT_BASE, is_node_name
from quorate.lib.ocf.declare import ServiceFile, StateFile
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.server.environment import NodeEnv
    from quorate.agents.rabbitmq.state import Marker
    from quorate.lib.system.host import Host

MEMBERS = "cluster_nodes.config"
RUNNING = "nodes_running_at_shutdown"
SCHEMA = "schema.DAT"
DECISIONS = "DECISION_TAB.LOG"
# Bytes 4 to 7 of every DETS file.
DETS_MAGIC = b"\x00\xab\xcd\xef"
CHANGE_TIMEOUT = 20.0
DEFAULT_VHOST_CONFIG = b"{segment_entry_count, 2048}.\n"

_LIST = r"\[([^\[\]]*)\]"
_FORMATS = {MEMBERS: rf"\{{{_LIST},{_LIST}\}}\.", RUNNING: rf"{_LIST}\."}

SEPARATE = StateFile(
    "{datadir}/quorate.separate",
    purpose="This database has served as a second cluster. The file is inside the directory, so that it moves with "
    "the data.",
    lifetime="Until the node has joined the cluster. `rabbitmqctl reset` also deletes it.",
    if_lost="The database could boot again beside the real cluster, and is not reported as diverged.",
)
ENABLED_FLAGS = ServiceFile(
    "{mnesia_base}/{nodename}-feature_flags",
    purpose="The enabled feature flags. The agent restores the file if a power loss during a boot has left it empty.",
    lifetime="As long as the database.",
    if_lost="The agent no longer recognises a Khepri database, and refuses to start it.",
)
VHOST_CONFIG = ServiceFile(
    "{vhost_dir}/.config",
    purpose="The segment size of a virtual host. The agent rewrites the file if a power loss has left it empty.",
    lifetime="As long as the virtual host.",
    if_lost="RabbitMQ assumes an old segment size, and loses the messages.",
)


class DataDirectory:
    """The directory that *env* names. The service *user* chooses its path, so changes are made as that user."""

    def __init__(self, host: Host, env: NodeEnv, user: str) -> None:
        self._host = host
        self._env = env
        self._user = user
        self.path = env.directory
        self.feature_flags_path = ENABLED_FLAGS.path(mnesia_base=env.base, nodename=env.name)

    def has_data(self) -> bool:
        """Whether the directory contains anything. Raises OcfError if it cannot be listed."""
        return any(name != "lost+found" and not name.startswith(".") for name in self._list(self.path))

    def has_database(self) -> bool:
        """Whether a broker has booted far enough here to store definitions or messages."""
        return self._is_database(self.path)

    def uses_khepri(self) -> bool:
        """Whether the metadata store is Khepri, which has no Mnesia schema and no cluster status files."""
        return b"khepri_db" in self._read(self.feature_flags_path)

    def needs_rabbitmq_4(self) -> bool:
        """Whether a feature flag excludes RabbitMQ 3.

        After an upgrade, this is False until the new flags are enabled.
        """
        return b"rabbitmq_4.0.0" in self._read(self.feature_flags_path)

    def has_corrupt_feature_flags(self) -> bool:
        """Whether the list of enabled feature flags, which is beside the directory, exists but is incomplete."""
        path = self.feature_flags_path
        return self._host.files.exists(path) and not self._read(path).rstrip().endswith(b"].")

    def protect_feature_flags(self, copy: Marker) -> bool:
        """Save the feature flags file in *copy* before a boot. Return True if it had to be restored from there instead.

        RabbitMQ 4.3 truncates and rewrites the file at every boot, without syncing it. A second power loss soon after
        the first would therefore leave it empty on all nodes. Raises OSError.
        """
        path = self.feature_flags_path
        if not self._host.files.exists(path):
            copy.remove()
        elif not self.has_corrupt_feature_flags():
            copy.write(self._read(path).decode(errors="replace"))
        elif copy.exists() and not self._read(path).strip(b"\0"):
            self._host.files.write(path, copy.read().encode(), 0o640, user=self._user)
            return True
        return False

    def sync_feature_flags(self, copy: Marker) -> None:
        """Sync the feature flags file to disk after a boot. Raises OcfError.

        The backup *copy* is removed, because it would lack the flags that are enabled later.
        """
        if self._host.files.exists(self.feature_flags_path):
            self._change("sync", "--", self.feature_flags_path)
        copy.remove()

    def members(self) -> frozenset[str]:
        """The Erlang names of the cluster's members; empty if unknown."""
        return self._node_lists(MEMBERS)[0]

    def running_at_shutdown(self) -> frozenset[str]:
        """The Erlang names of the members that were running when this broker stopped; empty if unknown."""
        return self._node_lists(RUNNING)[0]

    def schema_mentions(self, name: str) -> bool:
        """Whether the Mnesia schema contains the Erlang node *name* as an atom. It may be a former member's."""
        atom = name.encode()
        return bytes([len(atom) % 256]) + atom in self._read(f"{self.path}/{SCHEMA}")

    def names_master_nodes(self) -> bool:
        """Whether Mnesia's last dump of its decision table may restrict the peers from which a table is loaded."""
        try:
            return b"master_nodes" in self._read(f"{self.path}/{DECISIONS}")
        except OcfError:
            # If the decision table cannot be read, for example because it is too large, assume that it names master
            # nodes. That error must not fail a start.
            return True

    def has_lost_schema(self) -> bool:
        """Whether the Mnesia schema of an existing database is unusable, so that RabbitMQ must not boot from it."""
        lists = self._node_lists(MEMBERS)
        members = lists[0]
        disc_nodes = lists[-1]
        if self.uses_khepri() or self._env.name in members - disc_nodes:
            return False
        return (self.has_database() or len(members) > 1) and self._read(f"{self.path}/{SCHEMA}")[4:8] != DETS_MAGIC

    def belongs_to_another_node(self) -> bool:
        """Whether the database was certainly written by a broker with another Erlang node name."""
        members = self.members()
        return bool(members) and self._env.name not in members and not self.schema_mentions(self._env.name)

    def will_force_boot(self) -> bool:
        """Whether ``rabbitmqctl force_boot`` has been run since the last boot."""
        return "force_load" in self._list(self.path)

    def is_separate(self) -> bool:
        """Whether :meth:`mark_separate` is in effect."""
        return SEPARATE.path(datadir=self.path).rpartition("/")[2] in self._list(self.path)

    def mark_separate(self, *, separate: bool = True) -> None:
        """Record whether this database forms a cluster of its own. Raises OcfError."""
        if separate != self.is_separate():
            self._change(*(("touch",) if separate else ("rm", "-f")), "--", SEPARATE.path(datadir=self.path))

    def require_no_other_database(self, home: str, last: NodeEnv | None) -> None:
        """Raise OcfError(ERR_ARGS) if the broker would start empty beside a database of another name or location.

        *last* is the database that served on this node before, if that is known.
        """
        if self.has_database():
            return
        if last and self._is_database(last.directory):
            raise self._other_database(last.directory)
        for base in dict.fromkeys((self._env.base, self.path.rpartition("/")[0], f"{home}/mnesia", DEFAULT_BASE)):
            for name in self._list(base):
                if is_node_name(name) and SET_ASIDE not in name and self._is_database(f"{base}/{name}"):
                    raise self._other_database(f"{base}/{name}")

    def _other_database(self, path: str) -> OcfError:
        return OcfError(
            ERR_ARGS,
            f"Found database {path}, but {self._env.name} would start empty in {self.path}: "
            "set NODENAME and MNESIA_BASE in rabbitmq-env.conf, or move that database away",
        )

    def corrupt_status_files(self) -> list[str]:
        """Paths of the cluster status files that RabbitMQ cannot parse. It recreates them only if they are missing."""
        present = self._list(self.path)
        return [f"{self.path}/{name}" for name in _FORMATS if name in present and not self._parse(name)]

    def repair_vhost_configs(self) -> list[str]:
        """Rewrite each virtual host's ``.config`` that a power loss left empty, and return the paths. Raises OSError.

        RabbitMQ does not sync the file, and cannot start the virtual host without its content. Deleting it would lose
        the messages: for existing queues, RabbitMQ then assumes the segment size of versions before 3.8.17
        (``rabbit_vhost:ensure_config_file``).
        """
        files = self._host.files
        empty = [path for path, content in self._vhost_configs().items() if not content]
        for path in empty:
            files.write(path, DEFAULT_VHOST_CONFIG, 0o640, user=self._user)
        return empty

    def has_truncated_vhost_config(self) -> bool:
        """Whether a virtual host's ``.config`` has content, but no complete Erlang term. The boot would hang."""
        return any(content and not re.search(rb"\}\s*\.", content) for content in self._vhost_configs().values())

    def _vhost_configs(self) -> dict[str, bytes]:
        vhosts = f"{self.path}/msg_stores/vhosts"
        paths = [VHOST_CONFIG.path(vhost_dir=f"{vhosts}/{name}") for name in self._list(vhosts)]
        return {path: self._read(path).strip(b"\0") for path in paths if self._host.files.exists(path)}

    def replica(self) -> Replica:
        """Describe the files that a rebuild moves. The directory itself stays, because it may be a mount point."""
        names = [name for name in self._list(self.path) if name != "lost+found"] if self.has_database() else []
        paths = [f"{self.path}/{name}" for name in names]
        if paths and self._host.files.exists(self.feature_flags_path):
            paths.append(self.feature_flags_path)
        caveat = "Queues without a replica on another node are deleted from the cluster, with their bindings."
        return Replica(self._user, paths, self.path, caveat)

    def rename_aside(self, path: str) -> str:
        """Rename *path* durably and return its new name. Raises OcfError.

        A start does this without an operator, so it must be one atomic step. ``rebuild.set_aside`` moves the entries
        one by one, and after an interruption it prevents every start until an operator repeats it.
        """
        target = f"{path}{SET_ASIDE}{int(self._host.clock.time())}"
        self._change("mv", "-f", "-T", "--", path, target)
        self._change("sync", "--", path.rpartition("/")[0] or "/")
        return target

    def _change(self, *argv: str) -> None:
        result = self._host.run(argv, timeout=CHANGE_TIMEOUT, user=self._user, env={"PATH": "/usr/bin:/bin"})
        if result.rc:
            raise OcfError(ERR_GENERIC, f"{argv[0]} failed as user {self._user}: {result.last_line()}")

    def _is_database(self, path: str) -> bool:
        return any(name in (SCHEMA, "msg_stores") or name.endswith(".DCD") for name in self._list(path))

    def _parse(self, name: str) -> list[frozenset[str]]:
        text = re.sub(r"[\s']", "", self._read(f"{self.path}/{name}").decode(errors="replace"))
        match = re.fullmatch(_FORMATS[name], text)
        lists = [frozenset(group.split(",")) - {""} for group in match.groups()] if match else []
        return lists if all(is_node_name(node) for nodes in lists for node in nodes) else []

    def _node_lists(self, name: str) -> list[frozenset[str]]:
        return self._parse(name) or [frozenset()]

    def _read(self, path: str) -> bytes:
        try:
            return self._host.files.read(path)
        except FileNotFoundError:
            return b""
        except OSError as error:
            raise OcfError(ERR_GENERIC, f"Cannot read {path}: {error.strerror}") from None

    def _list(self, path: str) -> list[str]:
        try:
            return self._host.files.listdir(path)
        except (FileNotFoundError, NotADirectoryError):
            return []
        except OSError as error:
            raise OcfError(ERR_GENERIC, f"Cannot list {path}: {error.strerror}") from None
