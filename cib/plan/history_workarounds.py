"""Work around probe records in the operation history that turn a reload into a restart.

A probe that finds a resource active (after ``crm_resource --refresh`` or ``--cleanup``) is recorded twice: as
``*_last_0`` and, because the result was unexpected, as ``*_last_failure_0``. The second entry, called a probe record
here, has no ``op-restart-digest``. Pacemaker (observed with 2.1.5) therefore restarts the resource on all nodes at once
for any parameter change. The entry is otherwise a duplicate, so it is safe to delete.

Pacemaker 2.1.7 and later recreate the entry within seconds, so this workaround cannot prevent the restart there.
"""

from __future__ import annotations

import copy

from lxml import etree

from quorate.cib.query.resources import base_id
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.errors import Failed

_ALL_PROBE_RECORDS = (
    "//lrm_rsc_op[@operation='monitor'][@interval='0'][@rc-code='0' or @rc-code='8'][contains(@id,'_last_failure_0')]"
)
_DEGRADED_RECORDS = "//lrm_rsc_op[contains(@id,'_last_failure_0')][@rc-code='190' or @rc-code='191']"
_DUPLICATE_RECORDS = f"{_ALL_PROBE_RECORDS}[@call-id=../lrm_rsc_op[contains(@id,'_last_0')]/@call-id]"
"""XPath of the probe records that duplicate the resource's last operation."""
_RECREATED_SINCE = (3, 19)
"""The CRM feature set of Pacemaker 2.1.7."""
DELETE_PROBE_RECORDS = ("cibadmin", "--force", "--delete-all", "--xpath", _DUPLICATE_RECORDS)
"""The command that deletes the probe records. cibadmin requires ``--force`` with ``--delete-all``."""


def probe_records_recur(cib: etree._Element) -> bool:
    """Return whether the cluster's Pacemaker version recreates deleted probe records."""
    feature_set = cib.get("crm_feature_set", "").split(".")
    return tuple(int(part) for part in feature_set if part.isdecimal()) >= _RECREATED_SINCE


def resources_with_probe_records(cib: etree._Element) -> frozenset[str]:
    """Return the ids of the primitives that have a probe record."""
    return frozenset(resource for resource, _ in probe_records(cib))


def probe_records(cib: etree._Element) -> frozenset[tuple[str, str]]:
    """Return the primitive's id and the node of each probe record."""
    return frozenset(
        (base_id(record.getparent().get("id", "")), record.xpath("string(ancestor::node_state/@uname)"))
        for record in cib.xpath(_DUPLICATE_RECORDS)
    )


def without_probe_records(cib: etree._Element) -> etree._Element:
    """Return a copy of *cib* as it would be after :func:`delete_probe_records`."""
    return copy.deepcopy(cib) if probe_records_recur(cib) else _remove(copy.deepcopy(cib), _DUPLICATE_RECORDS)


def clear_stale_history(cib: etree._Element) -> etree._Element:
    """Remove all probe records and degraded last-failure entries from a simulated *cib* in place, and return it.

    These entries keep their old parameter digest, so the simulation would repeat the same actions forever. The
    scheduler does not clear the failures of unmanaged resources itself.
    """
    return _remove(cib, f"{_ALL_PROBE_RECORDS} | {_DEGRADED_RECORDS}")


def _remove(cib: etree._Element, xpath: str) -> etree._Element:
    for record in cib.xpath(xpath):
        record.getparent().remove(record)
    return cib


def delete_probe_records(cluster: Gateway, cib: etree._Element) -> None:
    """Delete the probe records from *cluster*, whose current CIB is *cib*, unless Pacemaker would recreate them.

    This triggers no resource actions. Raises Failed if cibadmin fails.
    """
    if probe_records_recur(cib) or not resources_with_probe_records(cib):
        return
    result = cluster.run(DELETE_PROBE_RECORDS)
    if result.rc != 0:
        raise Failed(
            f"{cluster.node}: nothing was changed: cannot delete probe records from the CIB: {result.summary()}"
        )
