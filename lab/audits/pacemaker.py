"""Audits of Pacemaker: membership, resource placement, failures and leftover configuration."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from lxml import etree

from quorate.admin.workstation.cluster_health import clones_of, health_problems, membership_problems
from quorate.cib.formats.safe_xml import parse_xml
from quorate.lab.audits.evidence import Assessment, Audit, AuditEvidence, Query, QueryResponse
from quorate.lab.cluster.power import RUNNING
from quorate.lib.cluster import crm_mon
from quorate.lib.cluster.crm_mon import ACTIVE_ROLES, INFINITY, PROMOTED, ClusterStatus
from quorate.lib.errors import Failed

CRM_MON = Query("crm_mon", (*crm_mon.COMMAND, "--fence-history=2"))
CIB = Query("cib", ("cibadmin", "--query", "--local"))
VERIFY = Query("crm_verify", ("crm_verify", "--live-check", "--verbose"), once=True)

CLI_CONSTRAINT_PREFIXES = ("cli-ban-", "cli-prefer-", "cli-standby-")
"""Id prefixes of the constraints that `crm_resource --move` and `--ban` create."""
_SETS = ("instance_attributes", "meta_attributes")


# -- parsing ----------------------------------------------------------------------------------------------------------


def configuration(cib: str) -> etree._Element:
    """Return the configuration section of the CIB text. Raises Failed if there is none."""
    try:
        root = parse_xml(cib)
    except etree.XMLSyntaxError as error:
        raise Failed(f"not a CIB: {error}") from None
    section = root if root.tag == "configuration" else root.find("configuration")
    if section is None:
        raise Failed("not a CIB: it has no configuration")
    return section


def first_cib(evidence: AuditEvidence) -> str:
    """Return the CIB of the first node that provided one, or an empty string."""
    return next((response.out for response in evidence.responses_to(CIB) if response.rc == 0), "")


def _views(evidence: AuditEvidence) -> tuple[dict[str, ClusterStatus], list[str], list[str]]:
    """Return each node's status, the problems found, and the messages about nodes that could not be checked."""
    views: dict[str, ClusterStatus] = {}
    problems: list[str] = []
    for response in evidence.responses_to(CRM_MON):
        try:
            if response.rc:
                raise Failed(response.error_summary)
            views[response.node] = crm_mon.parse(response.out)
        except Failed as failure:
            problems.append(f"{response.node}: crm_mon failed: {failure}")
    return views, problems, list(evidence.errors_for(CRM_MON))


def _preferred_node(views: dict[str, ClusterStatus]) -> str:
    """Return the node whose status to use, preferring one with quorum and a DC."""
    return next((node for node, view in views.items() if view.quorate and view.dc), next(iter(views), ""))


# -- audits -----------------------------------------------------------------------------------------------------------


def membership(evidence: AuditEvidence) -> Assessment:
    """Check that every node sees all nodes online, and that all agree on the DC."""
    views, problems, unknowns = _views(evidence)
    for node, view in views.items():
        problems += [f"{node} sees: {message}" for message in membership_problems(view, evidence.nodes)]
    dcs = sorted({view.dc for view in views.values() if view.dc})
    if len(dcs) > 1:
        problems.append(f"more than one DC: {', '.join(dcs)}")
    return Assessment(f"{len(views)} nodes online with quorum, DC {', '.join(dcs)}", tuple(problems), tuple(unknowns))


def resources(evidence: AuditEvidence) -> Assessment:
    """Check that every resource is active exactly where it should be."""
    views, problems, unknowns = _views(evidence)
    cib = first_cib(evidence)
    best = _preferred_node(views)
    if not cib or not best:
        return Assessment("", tuple(problems), (*unknowns, "no node returned its CIB and resource status"))
    wanted = clones_of(cib)
    powered_on = [node for node, status in evidence.power.items() if status == RUNNING]
    problems += misplaced(views[best], wanted, evidence.nodes, powered_on)
    problems += [
        f"{instance.resource} is active but not in the CIB" for instance in views[best].instances if instance.orphaned
    ]
    active = sum(1 for instance in views[best].instances if instance.role in ACTIVE_ROLES)
    return Assessment(
        f"{active} resource instances ({len(wanted)} clones) active on the expected nodes", tuple(problems)
    )


def misplaced(
    health: ClusterStatus, wanted: Mapping[str, int], nodes: Sequence[str], powered_on: Sequence[str]
) -> list[str]:
    """Describe the instances that are missing, multiply active, or shown active on a powered-off node.

    *wanted* maps clone ids to their promoted-max.
    """
    problems = list(health_problems(health, nodes, wanted))
    active = [instance for instance in health.instances if instance.node and instance.role in ACTIVE_ROLES]
    for clone, promoted_max in wanted.items():
        promoted = [instance.node for instance in active if instance.clone == clone and instance.role == PROMOTED]
        if len(promoted) > promoted_max:
            problems.append(f"{clone} is promoted on {', '.join(promoted)}: more than {promoted_max}")
    for (resource, node), count in Counter((instance.resource, instance.node) for instance in active).items():
        if count > 1:
            problems.append(f"{resource} is active {count} times on {node}")
        if node not in powered_on:
            problems.append(f"{resource} is shown active on {node}, which is powered off")
    for resource in dict.fromkeys(instance.resource for instance in active if not instance.clone):
        where = [instance.node for instance in active if instance.resource == resource]
        if len(where) > 1:
            problems.append(f"{resource} is active on {', '.join(where)} at once")
    return list(dict.fromkeys(problems))


def failures(evidence: AuditEvidence) -> Assessment:
    """Check that no failure blocks a resource and no fencing is pending. Recovered failures are only listed."""
    views, problems, unknowns = _views(evidence)
    best = _preferred_node(views)
    if not best:
        return Assessment("", tuple(problems), (*unknowns, "no node returned its failures"))
    problems += blocking_failures(views[best])
    problems += [f"{e.resource} is blocked on {e.node or 'no node'}" for e in views[best].instances if e.blocked]
    past = [str(failure) for failure in views[best].failures]
    summary = f"{len(past)} recovered failures: {'; '.join(past)[:300]}" if past else "none recorded"
    return Assessment(summary, tuple(problems))


def blocking_failures(status: ClusterStatus) -> list[str]:
    """Describe fail counts that have reached migration-threshold, and pending fencing."""
    problems = [
        f"{fail_count.resource} has failed {'INFINITY' if fail_count.count >= INFINITY else fail_count.count} "
        f"times on {fail_count.node}: "
        "migration-threshold reached"
        for fail_count in status.fail_counts
        if fail_count.count >= fail_count.threshold
    ]
    return problems + [f"fencing ({action}) of {node} is pending" for action, node in status.pending_fencing]


def maintenance(evidence: AuditEvidence) -> Assessment:
    """Check that nothing is in maintenance mode, in standby, unmanaged or disabled."""
    views, problems, unknowns = _views(evidence)
    best = _preferred_node(views)
    if not best:
        return Assessment("", tuple(problems), (*unknowns, "no node returned its state"))
    return Assessment("everything is managed", (*problems, *unmanaged(views[best])))


def unmanaged(status: ClusterStatus) -> list[str]:
    """Describe the settings that keep Pacemaker from running or managing resources."""
    problems = []
    for flag in ("maintenance-mode", "stop-all-resources"):
        if status.options.get(flag) == "true":
            problems.append(f"the cluster has {flag} set")
    if status.options.get("stonith-enabled") == "false":
        problems.append("the cluster has fencing disabled")
    for node in status.nodes:
        flags = {"maintenance": node.maintenance, "standby": node.standby, "standby onfail": node.standby_on_fail}
        problems += [f"{node.name} is in {flag}" for flag, is_set in flags.items() if is_set]
    for instance in status.instances:
        if not instance.managed:
            problems.append(f"{instance.resource} is not managed")
        if instance.target_role.lower() in ("stopped", "slave", "unpromoted"):
            problems.append(f"{instance.resource} has target-role={instance.target_role}")
    return list(dict.fromkeys(problems))


def constraints(evidence: AuditEvidence) -> Assessment:
    """Check that no move or ban constraint remains."""
    cib = first_cib(evidence)
    if not cib:
        return Assessment("", (), (*evidence.errors_for(CIB), "no node returned its CIB"))
    left = [f"leftover move or ban constraint {name}" for name in cli_constraints(cib)]
    return Assessment("no move or ban constraints", tuple(left))


def cli_constraints(cib: str) -> list[str]:
    """Return the ids of the move and ban constraints in *cib*."""
    section = configuration(cib).find("constraints")
    ids = [element.get("id") or "" for element in section] if section is not None else []
    return [name for name in ids if name.startswith(CLI_CONSTRAINT_PREFIXES)]


def cib_validity(evidence: AuditEvidence) -> Assessment:
    """Check that the CIB passes crm_verify."""
    problems = [
        f"crm_verify on {response.node}: {response.error_summary}"
        for response in evidence.responses_to(VERIFY)
        if response.rc
    ]
    return Assessment("crm_verify found no errors", tuple(problems), evidence.errors_for(VERIFY))


def cib_consistency(evidence: AuditEvidence) -> Assessment:
    """Check that all nodes have the same CIB. A node may lag briefly during an update.

    The configuration, ``admin_epoch`` and ``epoch`` must agree. A lasting difference in ``num_updates`` alone is only
    noted: when partitions merge, the new DC can have a lower value than its peers, which then reject its copy until the
    next change (Pacemaker 2.1.5).
    """
    responses = evidence.responses_to(CIB)
    unknowns = list(evidence.errors_for(CIB))
    problems = [
        f"{response.node} did not return its CIB: {response.error_summary}" for response in responses if response.rc
    ]
    cibs = {response.node: _version_and_config(response) for response in responses if response.rc == 0}
    versions = {node: version for node, (version, _) in cibs.items()}
    shown = ", ".join(f"{node} has {'.'.join(map(str, version))}" for node, version in versions.items())
    summary = f"the same on {len(cibs)} nodes ({shown})"
    contents = {(_config_version(version), content) for version, content in cibs.values()}
    if len(contents) > len({changes for changes, _ in contents}):
        problems.append(f"CIB configurations differ at the same epoch: {shown}")
    elif len(set(versions.values())) > 1:
        if evidence.earlier is None:
            unknowns.append(f"the CIB is being changed: {shown}")
        else:
            reached = max(
                (
                    _version_and_config(response)[0]
                    for response in evidence.earlier.responses_to(CIB)
                    if response.rc == 0
                ),
                default=(0, 0, 0),
            )
            if any(_config_version(version) < _config_version(reached) for version in versions.values()):
                problems.append(f"CIB versions did not converge: {shown}")
            elif any(version < reached for version in versions.values()):
                summary = f"the same configuration on {len(cibs)} nodes, but num_updates differs ({shown})"
    return Assessment(summary, tuple(problems), tuple(unknowns))


def _config_version(version: tuple[int, ...]) -> tuple[int, ...]:
    """Return (admin_epoch, epoch), the part of a CIB *version* that tracks configuration changes."""
    return version[:2]


def _version_and_config(response: QueryResponse) -> tuple[tuple[int, ...], bytes]:
    """Return the version and canonical configuration of a node's CIB. The status is compared by version only."""
    root = parse_xml(response.out)
    version = tuple(int(root.get(part) or 0) for part in ("admin_epoch", "epoch", "num_updates"))
    return version, etree.tostring(configuration(response.out), method="c14n")


def unchanged(before: str) -> Audit:
    """Return an audit that checks that the configuration still matches the CIB *before*."""

    def evaluate(evidence: AuditEvidence) -> Assessment:
        now = first_cib(evidence)
        if not now:
            return Assessment("", (), (*evidence.errors_for(CIB), "no node returned its CIB"))
        return Assessment("the same as before the run", tuple(changes(before, now)))

    return Audit("configuration", evaluate, (CIB,))


def changes(before: str, after: str) -> list[str]:
    """Compare the configurations of two CIBs, and return a message for each differing element that has an id."""
    old = dict(_elements(before))
    new = dict(_elements(after))
    removed = [f"{name} was removed" for name in old if name not in new]
    added = [f"{name} was added" for name in new if name not in old]
    modified = [f"{name} was {old[name]}, is {new[name]}" for name in old if name in new and old[name] != new[name]]
    return removed + added + modified


def _elements(cib: str) -> Iterator[tuple[str, str]]:
    for element in configuration(cib).iter("*"):
        # Compare attribute sets by their contents only, because Pacemaker leaves empty sets behind.
        if element.get("id") and element.get("name") not in _AUTOMATIC_PROPERTIES and element.tag not in _SETS:
            shown = [f"{key}={element.get(key)}" for key in sorted(map(str, element.keys())) if key != "id"]
            yield f"{element.tag!s} {element.get('id')}", " ".join(shown) or "empty"


_AUTOMATIC_PROPERTIES = ("last-lrm-refresh", "have-watchdog", "dc-version", "cluster-infrastructure", "cluster-name")
"""Properties that Pacemaker itself writes after a cleanup or a DC election."""

AUDITS = (
    Audit("membership", membership, (CRM_MON,)),
    Audit("resources", resources, (CRM_MON, CIB)),
    Audit("failures", failures, (CRM_MON,)),
    Audit("maintenance", maintenance, (CRM_MON,)),
    Audit("constraints", constraints, (CIB,)),
    Audit("cib", cib_validity, (VERIFY,)),
    Audit("cib copies", cib_consistency, (CIB,)),
)
