"""Find the address of the local broker's listeners. They may be bound to any IPv4 or IPv6 address."""

from __future__ import annotations

from quorate.agents.common.parameters import parse_peers
from quorate.lib.ocf.declare import PID_FILE
from quorate.lib.rc import OcfError
from quorate.lib.system.addresses import connectable
from quorate.lib.system.process import PidRecord, user_ids

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import ActionContext
    from quorate.lib.ocf.params import Params

LOOPBACK = ("127.0.0.1", "::1")


def local_endpoint(context: ActionContext, params: Params, port_parameter: str = "port") -> tuple[str, int]:
    """Return where the broker listens on the port in *port_parameter*, or else where it is expected to.

    Sockets of other accounts are ignored, because a load balancer may use the same port on another address.
    """
    port = params.number(port_parameter)
    listeners = context.host.listeners(port)
    if not listeners:
        return LOOPBACK[0], port
    uids = _broker_uids(context)
    own = sorted(connectable(listener.address) for listener in listeners if listener.uid in uids)
    expected = _address_in_peers(context, params)
    return next((address for address in (*LOOPBACK, expected, *own) if address in own), expected), port


def _broker_uids(context: ActionContext) -> set[int]:
    """Ask the process, because looking up the account may query a directory server."""
    try:
        record = PidRecord.decode(context.host.files.read(PID_FILE.path(context.instance)))
    except OSError:
        return set()
    return user_ids(context.host, record.pid) if record else set()


def _address_in_peers(context: ActionContext, params: Params) -> str:
    try:
        peers = parse_peers(params.text("peers"))
    except OcfError:
        # Fall back to the loopback address, because probes and stops must work with invalid parameters.
        return LOOPBACK[0]
    return next(iter(peers.values())) if len(peers) == 1 else peers.get(context.node, LOOPBACK[0])
