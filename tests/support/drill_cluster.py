"""A fake cluster that Quorate did not configure, for the tests of the drill."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.query.cluster import CibView, read_cib
from quorate.lab.cluster.clients import Endpoint, KeystoneLogin
from quorate.lab.drill import discovery
from quorate.lab.drill.access import Cloud
from quorate.lab.drill.cluster import CatalogEndpoint, RealCluster
from tests.support.lab.fake_cluster import crm_mon_xml
from tests.support.remote import Call, FakeRemote

NODES = ("n1", "n2", "n3")
CMAP = "".join(f"runtime.members.{n}.ip (str) = r(0) ip(192.0.2.1{n}) \n" for n in (1, 3, 5))
STOPPED = '<meta_attributes id="m"><nvpair id="m1" name="target-role" value="Stopped"/></meta_attributes>'
FOREIGN = f"""<cib><configuration>
<crm_config><cluster_property_set id="o"><nvpair id="o1" name="cluster-name" value="shop"/></cluster_property_set></crm_config>
<nodes><node id="5" uname="n3"/><node id="1" uname="n1"/><node id="3" uname="n2"/></nodes>
<resources>
<primitive id="ipmi" class="stonith" type="fence_ipmilan"/>
<master id="ms_db"><primitive id="p_db" class="ocf" provider="heartbeat" type="galera"/></master>
<clone id="cl_mq"><primitive id="p_mq" class="ocf" provider="heartbeat" type="rabbitmq-cluster"/></clone>
<clone id="cl_identity"><primitive id="identity" class="systemd" type="openstack-keystone.service"/></clone>
<clone id="cl_compute"><primitive id="compute" class="systemd" type="nova-api"/></clone>
<clone id="cl_web">{STOPPED}<primitive id="web" class="systemd" type="apache2"/></clone>
<clone id="cl_lb"><primitive id="lb" class="systemd" type="haproxy"/></clone>
<primitive id="glance-api" class="systemd" type="glance-api"/>
</resources>
<constraints><rsc_location id="l" rsc="cl_compute" node="n3" score="-INFINITY"/></constraints>
</configuration><status/></cib>"""  # noqa: E501


def view(text: str) -> CibView:
    return read_cib(parse_xml(text))


class Remote(FakeRemote):
    def reach(self, endpoint: Endpoint, through: Sequence[str]) -> list[Endpoint]:
        return [endpoint]


def real(cib: str = FOREIGN, *, cloud: bool = True, cmap: str = CMAP) -> tuple[RealCluster, Remote]:
    """A healthy cluster without OpenStack's configuration files, on which every process exists."""

    def python(call: Call) -> str:
        return "{}" if "-c" in call.argv or "paths" in json.loads(call.argv[-1]) else "[[7, 7]]"

    remote: Any = Remote(default="")
    clones = discovery.clones_on_all_nodes(view(cib))
    status = crm_mon_xml(NODES, [(clone, node) for clone in clones for node in NODES])
    remote.on("cibadmin", cib).on("corosync-cmapctl", cmap).on("/usr/bin/python3", python)
    remote.on("crm_mon", status.replace('id="ms_db" role="Started"', 'id="p_db" role="Promoted"'))
    remote.on("rabbitmqctl version", "4.0.5\n").on("mariadb", "3306\tNULL\n")
    cluster = RealCluster(
        remote, Cloud(KeystoneLogin.named("u", "p", "p"), {"identity": "http://192.0.2.10/v3"}) if cloud else None
    )
    cluster._catalog = [CatalogEndpoint("compute", "public", "http://192.0.2.11:8774/v2.1")] * cloud
    cluster.foreign_cloud = ""
    return cluster, remote
