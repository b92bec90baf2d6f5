"""Records of probes that keep Pacemaker from reloading what it could reload.

A probe that finds a resource running (after ``crm_resource --refresh`` or ``--cleanup``) is remembered twice: as the
last operation, and as the last one that was not as expected. The second record lacks what tells which parameters can be
reloaded, so Pacemaker (seen with 2.1.5) takes any change for one that needs a restart, on all nodes at once. The first
says all the rest as well: without the second nothing is lost.

From 2.1.7 on Pacemaker writes it again within seconds of its being taken away. There a restart it is.
"""

from __future__ import annotations

import copy

from lxml import etree

from quorate.cib.plan.cluster import Cluster
from quorate.cib.query.resources import base_id
from quorate.lib.errors import Failed

_ALL = (
    "//lrm_rsc_op[@operation='monitor'][@interval='0'][@rc-code='0' or @rc-code='8'][contains(@id,'_last_failure_0')]"
)
_DEGRADED = "//lrm_rsc_op[contains(@id,'_last_failure_0')][@rc-code='190' or @rc-code='191']"
RECORDS = f"{_ALL}[@call-id=../lrm_rsc_op[contains(@id,'_last_0')]/@call-id]"
"""An XPath to them: it was found running, or promoted."""
_WRITTEN_AGAIN = (3, 19)
"""The feature set that Pacemaker has from 2.1.7 on."""
FORGET = ("cibadmin", "--force", "--delete-all", "--xpath", RECORDS)
"""The command that takes them away. Pacemaker calls every deletion of more than one element dangerous."""


def probe_records_recur(cib: etree._Element) -> bool:
    """Whether the cluster of *cib* would write such a record again."""
    release = cib.get("crm_feature_set", "").split(".")
    return tuple(int(part) for part in release if part.isdecimal()) >= _WRITTEN_AGAIN


def resources_with_probe_records(cib: etree._Element) -> frozenset[str]:
    """The primitives that *cib* has such a record of."""
    return frozenset(base_id(record.getparent().get("id", "")) for record in cib.xpath(RECORDS))


def without(cib: etree._Element) -> etree._Element:
    """A copy of *cib* that has none but those that last."""
    return copy.deepcopy(cib) if probe_records_recur(cib) else _cleared(copy.deepcopy(cib), RECORDS)


def overcome(cib: etree._Element) -> etree._Element:
    """The simulated *cib* without any, whatever was started since, nor last failures that were only degraded.

    They keep the parameters that they were done with, and a simulation goes by these for ever. (Of what is unmanaged
    the scheduler clears no failure.)
    """
    return _cleared(cib, f"{_ALL} | {_DEGRADED}")


def _cleared(cib: etree._Element, records: str) -> etree._Element:
    for record in cib.xpath(records):
        record.getparent().remove(record)
    return cib


def forget(cluster: Cluster, cib: etree._Element) -> None:
    """Take them away from *cluster*, whose CIB is *cib*; it does nothing about it. Raises :class:`Failed`."""
    if probe_records_recur(cib) or not resources_with_probe_records(cib):
        return
    ran = cluster.run(FORGET)
    if ran.rc != 0:
        raise Failed(f"{cluster.name}: nothing was changed: records of probes cannot be taken away: {ran.words}")
