"""Kinds of fencing devices that are known by name: which agent each is, and what ties it to the nodes.

A board (ipmi, redfish) belongs to one node: each is a device of its own, kept away from the node that it kills. A
switch (libvirt, external) has a domain or plug for each node and is one device. A watchdog is none at all: the node
resets itself, and the cluster waits ``stonith-watchdog-timeout`` for that.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate.cib.generate.model import Pairs


@dataclass(frozen=True)
class Template:
    """*agent* is empty where the topology must name it. *board*: one device a node, with *hosts* as its *parameter*.

    *switch*: one device, with *hosts* as ``pcmk_host_map``. *hosts* must be there for both.
    """

    agent: str
    parameters: Pairs = ()
    board: str = ""
    switch: bool = False


TEMPLATES = {
    "ipmi": Template("fence_ipmilan", (("lanplus", "1"),), board="ip"),
    "redfish": Template("fence_redfish", board="ip"),
    "sbd": Template("fence_sbd"),
    "libvirt": Template("fence_xvm", switch=True),
    "external": Template("", switch=True),
}

WATCHDOG = "watchdog"
"""The template without a device, and the name by which Pacemaker itself knows it in a fencing level."""

WATCHDOG_TIMEOUT = "stonith-watchdog-timeout"
WATCHDOG_DEFAULT = "10s"
"""Twice the 5 s that sbd gives a watchdog by default."""
