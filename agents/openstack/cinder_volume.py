"""The ``cinder-volume`` agent: the daemon that drives the storage back ends, active on one node at a time."""

from __future__ import annotations

from quorate.agents.openstack.rpc import RpcService
from quorate.lib.ocf.advice import ToleratedAtStart
from quorate.lib.rc import ERR_ARGS, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.openstack.oslo_config import Options


class CinderVolume(RpcService):
    name = "cinder-volume"
    project = "cinder"
    topic = "cinder-volume"
    # Start after cinder-scheduler, because a scheduler that starts later asks for the back ends' capacity only once.
    starts_after = ("cinder-scheduler",)
    # Run only one instance, because most volume drivers take locks only within one host.
    meta = (("clone-max", "1"),)
    packages = ("cinder-volume",)
    shortdesc = "Manages OpenStack's cinder-volume, active/passive"
    longdesc = (
        "Runs cinder-volume on one node at a time, as a clone with clone-max=1. Every node must reach the storage, and "
        "each back end needs a backend_host that is the same on all nodes, because volumes belong to that name."
    )

    def queues(self, options: Options) -> list[str]:
        # Each back end has its own worker process. See _launch_service() in cinder/cmd/volume.py.
        return [f"{self.topic}.{host or self.rpc_host(options)}@{name}" for name, host in _backends(options).items()]

    def validate_service(self) -> None:
        with ToleratedAtStart(self.context):
            self._require_movable_backends()

    def _require_movable_backends(self) -> None:
        options = self.options()
        if not (backends := _backends(options)):
            raise OcfError(ERR_ARGS, f"No enabled_backends in {self.params.text('config')}")
        for name, host in backends.items():
            if not host and not options.get(("DEFAULT", "host")):
                reason = f"Back end {name} has no backend_host, so its volumes would be unusable after a failover"
                raise OcfError(
                    ERR_ARGS, f"{reason}: set one name on all nodes, and run 'cinder-manage volume update_host'"
                )


def _backends(options: Options) -> dict[str, str]:
    """Return the ``backend_host`` of each enabled back end, or "" if it has none."""
    names = filter(None, map(str.strip, options.get(("DEFAULT", "enabled_backends"), "").split(",")))
    return {name: options.get((name.lower(), "backend_host"), "") for name in names}
