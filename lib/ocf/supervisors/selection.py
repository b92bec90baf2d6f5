"""Choose the supervisor from the parameters ``supervisor`` and ``unit``."""

# A probe on a host without systemd must not pay for the modules that systemd needs.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.ocf.supervisors.direct import DirectSupervisor
from quorate.lib.rc import ERR_CONFIGURED, ERR_INSTALLED, OcfError
from quorate.lib.system.systemd import is_booted, is_service_name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import ActionContext
    from quorate.lib.ocf.declare import UnitOverride
    from quorate.lib.ocf.params import Params
    from quorate.lib.ocf.supervisors.base import Supervisor
    from quorate.lib.system.host import Host


def uses_systemd(host: Host, params: Params, unit: str) -> bool:
    """Return whether a start would go through *unit*."""
    return params.get("supervisor", "direct") != "direct" and is_booted(host) and is_service_name(unit)


def validate(host: Host, params: Params, unit: str) -> None:
    """Raise OcfError unless the parameter ``supervisor`` and the name *unit* can be used on this host."""
    configured = params.get("supervisor", "direct")
    if configured != "direct" and not is_service_name(unit):
        raise OcfError(ERR_CONFIGURED, f"Parameter unit must name one systemd service, not '{unit}'")
    if configured == "systemd" and not is_booted(host):
        raise OcfError(ERR_INSTALLED, "This host does not run systemd: set parameter supervisor to auto or direct")


def create(
    context: ActionContext,
    params: Params,
    *,
    unit: str,
    override: UnitOverride | None,
    user: str,
    nice: int,
    log_dir: str,
) -> Supervisor:
    """Return a SystemdSupervisor, which describes the arguments, or a DirectSupervisor that writes to *log_dir*."""
    if not uses_systemd(context.host, params, unit):
        return DirectSupervisor(context, f"{log_dir}/{context.instance}.out")
    from quorate.lib.ocf.supervisors.systemd import SystemdSupervisor

    return SystemdSupervisor(context, unit, override=override, user=user, nice=nice)
