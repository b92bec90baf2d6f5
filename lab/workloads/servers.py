"""Create servers with openstacksdk, wait until they are active, and delete them."""

from __future__ import annotations

import itertools
import time
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

from quorate.lab.checkers.servers import ACTIVE, ALLOCATIONS, CREATE, DELETE, LIST, NovaServer, ServerChecker
from quorate.lab.cluster import cloud
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.history import OK
from quorate.lab.workloads import link, nova_api
from quorate.lab.workloads.base import Call, LoadProfile, Rejected
from quorate.lab.workloads.identity import demo_token
from quorate.lib.errors import Failed
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from openstack.connection import Connection

    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

PREFIX = "chaos-"
SETTLE_TIMEOUT = 90.0
"""Seconds after the load for builds and deletions to finish. Nova gives up on an RPC call after 60 s."""
_SETTLE_INTERVAL = 2.0
_MAX_BUILDING = 2
"""No server is created while this many are building, so that the backlog of an outage cannot overload the host."""
_MAX_WAITING = 4
"""After this many turns without a new server, a server is created anyway.

The builds of the other servers may have died with a controller.
"""


class Servers:
    """Operations: see :class:`ServerChecker`. With *strict*, servers in flight at the fault must survive too."""

    service = "nova-api"
    pure = frozenset({LIST, ALLOCATIONS})
    profile = LoadProfile(rate=0.5, min_rate=0.5, timeout=30)

    def __init__(self, *, strict: bool = False) -> None:
        self.name = "servers-strict" if strict else "servers"
        self.description = "create, wait for and delete servers; none may be lost, duplicated or stuck" + (
            "" if strict else ", unless the fault interrupted its RPC"
        )
        self._strict = strict
        self._cluster: ClusterUnderTest | None = None
        self._token = ""
        self._request: dict[str, Any] = {}
        self._building = 0
        self._active: list[str] = []
        self._deleting: set[str] = set()
        self._earlier_consumers: set[str] = set()

    def prepare(self, cluster: ClusterUnderTest) -> None:
        self._cluster = cluster
        self._token = demo_token(cluster)
        with cloud.connection(cluster) as connection:
            self._request = {
                "image_id": connection.image.find_image(cloud.IMAGE, ignore_missing=False).id,
                "flavor_id": connection.compute.find_flavor(cloud.FLAVOR, ignore_missing=False).id,
                "networks": [{"uuid": connection.network.find_network(cloud.NETWORK, ignore_missing=False).id}],
            }
            for server in _list(connection):
                connection.compute.delete_server(server.id)
            for _ in Deadline(time, SETTLE_TIMEOUT).polls(1):
                if not (left := _list(connection)):
                    break
            else:
                raise Failed(f"cannot delete the server {left[0].id} of an earlier run")
        self._earlier_consumers = self._all_consumers()

    def open(self) -> ServerSession:
        return ServerSession(self)

    def ops(self) -> Iterator[Call]:
        last = 0
        for number in itertools.count():
            if self._building < _MAX_BUILDING or number - last >= _MAX_WAITING:
                last = number
                yield Call(CREATE, f"{PREFIX}{number}")
            yield Call(LIST)
            while self._active:
                self._deleting.add(identifier := self._active.pop())
                yield Call(DELETE, identifier)
            yield Call(LIST)

    def ended(self, op: Op) -> None:
        if op.f == LIST and op.outcome == OK:
            servers = [NovaServer(*fields) for fields in op.result]
            self._building = sum(server.is_busy and server.id not in self._deleting for server in servers)
            self._active = [
                server.id for server in servers if server.status == ACTIVE and server.id not in self._deleting
            ]

    def final(self) -> Generator[Call, Op, None]:
        for _ in Deadline(time, SETTLE_TIMEOUT).polls(_SETTLE_INTERVAL):
            listed = yield Call(LIST)
            servers = [NovaServer(*fields) for fields in listed.result]
            if not any(server.is_busy for server in servers):
                # Nova can release an allocation after its server has disappeared.
                allocations = yield Call(ALLOCATIONS)
                if set(allocations.result) <= {server.id for server in servers}:
                    return
        # The checker needs both lists from the same moment, also if a server is still busy.
        yield Call(LIST)
        yield Call(ALLOCATIONS)

    def checkers(self) -> tuple[Checker, ...]:
        return (ServerChecker(self.name, strict=self._strict),)

    # -- for the sessions --------------------------------------------------------------------------------

    def connect(self, endpoint: Endpoint) -> Connection:
        """Return a connection that sends its compute requests to *endpoint*, without retries."""
        import openstack  # noqa: PLC0415 (slow to import, and rarely needed)

        url = f"{endpoint.scheme}://{endpoint.address}:{nova_api.PORT}/v2.1"
        connection = openstack.connect(
            load_yaml_config=False,
            load_envvars=False,
            auth_type="admin_token",
            auth={"endpoint": url, "token": self._token},
            compute_endpoint_override=url,
            cacert=endpoint.ca_file or None,
            api_timeout=self.profile.timeout,
        )
        connection.session.session.trust_env = False
        return connection

    def create(self, connection: Connection, name: str) -> str:
        """Request a server and return its id."""
        return str(connection.compute.create_server(name=name, **self._request).id)

    def consumers(self) -> list[str]:
        """Return the ids of the consumers that have gained placement allocations during this run."""
        return sorted(self._all_consumers() - self._earlier_consumers)

    def _all_consumers(self) -> set[str]:
        assert self._cluster is not None, "prepare() has been called"
        with cloud.connection(self._cluster, admin=True) as connection:
            placement = connection.placement
            paths = [f"/resource_providers/{provider.id}/allocations" for provider in placement.resource_providers()]
            return {consumer for path in paths for consumer in placement.get(path).json()["allocations"]}


class ServerSession:
    def __init__(self, workload: Servers) -> None:
        self._workload = workload
        self._connections: dict[str, Connection] = {}

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        from openstack.exceptions import HttpException  # noqa: PLC0415 (slow to import, and rarely needed)

        if call.f == ALLOCATIONS:
            return self._workload.consumers()
        # The SDK's errors do not show whether a request was sent, so first test whether the address is down.
        link.connect(endpoint, nova_api.PORT, timeout).close()
        if endpoint.address not in self._connections:
            self._connections[endpoint.address] = self._workload.connect(endpoint)
        connection = self._connections[endpoint.address]
        try:
            if call.f == CREATE:
                return self._workload.create(connection, call.value)
            if call.f == DELETE:
                connection.compute.delete_server(call.value, ignore_missing=False)
                return None
            return _list(connection)
        except HttpException as error:
            if 400 <= (error.status_code or 0) < 500:
                raise Rejected(f"status {error.status_code}") from None
            raise

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()


def _list(connection: Connection) -> list[NovaServer]:
    listed = list(connection.compute.servers())
    # Nova leaves out the name if it cannot read the server from its cell. Such a list must not count as complete.
    if nameless := [server for server in listed if server.name is None]:
        raise Failed(f"Nova listed the server {nameless[0].id} without a name, with the status {nameless[0].status}")
    ours = (server for server in listed if server.name.startswith(PREFIX))
    return [NovaServer(server.id, server.name, server.status, server.task_state or "") for server in ours]
