"""The units and packages that automatic updates must leave alone. The renderer and the doctor use these lists."""

from __future__ import annotations

from collections.abc import Iterable

APT_FILE = "/etc/apt/apt.conf.d/60quorate"
NEEDRESTART_FILE = "/etc/needrestart/conf.d/60-quorate.conf"

_STACK_UNITS = ("corosync", "pacemaker", "pacemaker_remote", "sbd")
_STACK_PACKAGES = ("corosync", "pacemaker", "pacemaker-remote", "sbd")
_TOOLS = ("nftables", "python3-pymemcache", "rsync")
"""The agents declare these packages, but their upgrade restarts none of the services."""
_RELATED_PACKAGES = {
    # The package of an Apache module restarts Apache, and erlang-base restarts Erlang's port mapper.
    "apache2": "libapache2-mod-",
    "rabbitmq-server": "erlang-",
    # These packages contain the server binary. After an automatic upgrade, the next recovery would start another
    # version.
    "mariadb": "mariadb-",
    "quorate-ndb-data": "mysql-cluster-",
    "quorate-ndb-mgmd": "mysql-cluster-",
    "quorate-ndb-sql": "mysql-cluster-",
}
"""For each systemd unit, the name prefix of further packages that must not be upgraded automatically."""


def protected_units(managed: Iterable[str]) -> list[str]:
    """Return the sorted names of the *managed* units and those that they depend on, each with ``.service``."""
    names = {*_STACK_UNITS, *_without_suffix(managed)}
    if "rabbitmq-server" in names:
        names.add("epmd")
    return sorted(f"{name}.service" for name in names)


def package_patterns(managed: Iterable[str], declared: Iterable[str]) -> list[str]:
    """Return sorted entries for ``Unattended-Upgrade::Package-Blacklist``, which are used with ``re.match``.

    They cover the cluster stack, the *declared* packages of the agents, and the packages that are named like one of
    the *managed* units. apt itself keeps back a package such as python3-nova, whose version must equal one of these.
    """
    units = _without_suffix(managed)
    names = {*_STACK_PACKAGES, *declared, *(unit.partition("@")[0] for unit in units)}.difference(_TOOLS)
    patterns = {name.replace(".", "[.]").replace("+", "[+]") + "$" for name in names}
    patterns.update(prefix for unit, prefix in _RELATED_PACKAGES.items() if unit in units)
    return sorted(patterns)


def _without_suffix(units: Iterable[str]) -> set[str]:
    return {unit.removesuffix(".service") for unit in units if unit}
