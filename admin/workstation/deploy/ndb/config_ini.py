"""Recognise a change of the config.ini of MySQL Cluster, which its agent writes from its parameters."""

from __future__ import annotations

from collections.abc import Sequence

from lxml import etree

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.nodes.survey import Facts, fingerprint
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents.ndb import mgmd
from quorate.lib.errors import Problem
from quorate.lib.ocf.params import Params
from quorate.lib.rc import OcfError


def expected_files(site: Site, cib: etree._Element) -> list[ConfigFile]:
    """Return the config.ini that the ndb-mgmd of *cib* would write at its next start, if any. Raises Problem."""
    pairs = cib.xpath("configuration/resources//primitive[@type='ndb-mgmd']/instance_attributes/nvpair")
    if "ndb-mgmd" not in site.services or not pairs:
        return []
    try:
        params = Params(mgmd.NdbMgmd.parameters, {pair.get("name"): pair.get("value") for pair in pairs})
        content = mgmd.configuration(params).encode()
    except OcfError as error:
        raise Problem(f"services.ndb-mgmd.parameters: {error.reason}") from None
    return [ConfigFile(mgmd.CONFIG_INI.path(datadir=params.text("datadir")), content)]


def restarts(site: Site, node: NodeDiff, facts: Facts, expected: Sequence[ConfigFile]) -> set[str]:
    """Return the NDB services on *node* that must restart because config.ini changes.

    A new default of the agent can change the file too. A data node would restart by itself, but only later, and the run
    would neither wait for that restart nor check it.
    """
    is_outdated = "ndb-mgmd" in node.new_parameters or any(
        file.path in facts.files and not facts.files[file.path].startswith(fingerprint(file).split()[0])
        for file in expected
    )
    services = {"ndb-mgmd", "ndb-data"}.intersection(projects.services_on(site, node.name))
    return services if is_outdated and node.is_running and "ndb-mgmd" in services else set()
