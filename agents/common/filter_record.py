"""The record of the ports that each resource has added to the packet filter.

The depth-0 monitor loads this module. The module is outside :mod:`.packet_filter`, so that the monitor need not import
that package.
"""

from __future__ import annotations

from quorate.lib.ocf.declare import StateFile

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Files

# The trailing space keeps a saved firewall from referring to this table. See packet_filter/holder.py.
TABLE = "quorate_filter "

FILTER_RECORD = StateFile(
    "{run}/{id}.packet-filter",
    purpose="The resource's ports in the packet filter, and the parameters from which they were derived.",
    lifetime="Until the parameter packet_filter is turned off. A stop leaves it in place.",
    if_lost="The next monitor or start writes it again.",
)


class Record:
    """The content of FILTER_RECORD.

    Attributes:
        peers: The value of the resource's parameter ``peers``.
        inputs: Everything from which the guards were derived, or "" if they must be loaded again.
        guards: A JSON list of :class:`.packet_filter.rules.PortGuard`.
    """

    __slots__ = ("guards", "inputs", "peers")

    def __init__(self, peers: str = "", inputs: str = "", guards: str = "[]") -> None:
        self.peers = peers
        self.inputs = inputs
        self.guards = guards

    def encode(self) -> bytes:
        return "\0".join((self.peers, self.inputs, self.guards)).encode(errors="replace")

    @classmethod
    def read(cls, files: Files, instance: str) -> Record:
        """Return the record of resource *instance*, or an empty one if it has none. Raises OSError."""
        try:
            fields = files.read(FILTER_RECORD.path(instance)).decode(errors="replace").split("\0")
        except FileNotFoundError:
            return cls()
        # Galera's record of 0.4.0 has more fields, and also begins with the peers.
        return cls(*fields) if len(fields) == 3 else cls(fields[0])
