"""The endpoints in Keystone's catalog, compared with what the rendered haproxy.cfg listens on."""

from __future__ import annotations

import re
from urllib.parse import urlsplit

import pytest
from cryptography import x509

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.nodeconfig.render import require_deployable
from quorate.admin.workstation.nodeconfig.site import PROXY_CERTIFICATE, Site
from quorate.lib.errors import Problem
from tests.support.deploy.sites import build, topology

APIS = ("keystone", "nova-api", "placement", "glance-api", "neutron-api", "cinder-api", "heat-api")
SERVICES = "{galera: {}, rabbitmq: {}, " + ", ".join(f"{name}: {{}}" for name in APIS) + "}"
ONE = "kind: virtual-ip, addresses: {public: 203.0.113.10}"
TWO = "kind: virtual-ip, addresses: {public: 203.0.113.10, internal: 192.0.2.10}"
ROUND_ROBIN = "kind: round-robin, addresses: {n1: 192.0.2.21, n2: 192.0.2.22, n3: 192.0.2.23}"
NAME = "names: [cloud.example.org]"
DNS = "dns: {server: 192.0.2.53, zone: example.org, aliases: {identity: keystone}}"
IPV6 = "kind: virtual-ip, addresses: {public: '2001:db8::10/64'}"
RESOLVED = {"cloud.example.org": "203.0.113.10", "identity.example.org": "192.0.2.22"}


@pytest.mark.parametrize(
    ("frontend", "tls", "public", "internal"),
    [
        ("kind: local", "", "http://127.0.0.1", "http://127.0.0.1"),
        ("kind: local", "all", "http://127.0.0.1", "http://127.0.0.1"),
        (ONE, "", "https://203.0.113.10", "https://203.0.113.10"),
        (f"{ONE}, ports: {{keystone: 5000, nova-api: 8774}}", "", "https://203.0.113.10", "https://203.0.113.10"),
        (IPV6, "", "https://[2001:db8::10]", "https://[2001:db8::10]"),
        (TWO, "sst", "http://203.0.113.10", "http://192.0.2.10"),
        (TWO, "", "https://203.0.113.10", "https://192.0.2.10"),
        (f"{TWO}, {NAME}", "all", "https://cloud.example.org", "https://192.0.2.10"),
        (f"{TWO}, {NAME}, certificate: /etc/cloud.pem", "", "https://cloud.example.org", "https://cloud.example.org"),
        (ROUND_ROBIN, "", "https://192.0.2.21", "https://192.0.2.21"),
        (f"{ROUND_ROBIN}, {DNS}", "all", "https://identity.example.org", "https://192.0.2.21"),
    ],
)
def test_every_endpoint_leads_through_haproxy_to_all_instances(
    frontend: str, tls: str, public: str, internal: str
) -> None:
    built = build(services=SERVICES, frontend=f"{{{frontend}}}", tls=tls)
    catalog = projects.catalog(built.site)
    proxy = built.text("/etc/haproxy/haproxy.cfg")
    assert catalog.keys() == set(APIS)
    assert [catalog["keystone"][each].rpartition(":")[0] for each in ("public", "internal")] == [public, internal]
    for name, urls in catalog.items():
        section = proxy.partition(f"\nlisten {name}\n")[2].partition("\nlisten ")[0]
        assert re.findall(r" server (n\d) ", section) == ["n1", "n2", "n3"]
        binds = dict(re.findall(r"bind (\S+)(.*)", section))
        for url in map(urlsplit, urls.values()):
            host = url.netloc.rpartition(":")[0]
            options = binds[f"{RESOLVED.get(host, host)}:{url.port}"]
            assert (" ssl " in options) == (url.scheme == "https")
            if PROXY_CERTIFICATE in options:
                certificate = x509.load_pem_x509_certificates(built.files["n1"][PROXY_CERTIFICATE].content)[0]
                names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
                assert host.strip("[]") in [str(each.value) for each in names]


@pytest.mark.parametrize(("frontend", "is_local"), [(ONE, False), (TWO, True), (ROUND_ROBIN, True)])
def test_token_validation_depends_on_no_other_address_than_the_clients(frontend: str, is_local: bool) -> None:
    nova = build(services=SERVICES, frontend=f"{{{frontend}}}").text("/etc/nova/nova.conf.d/60-quorate.conf")
    section = nova.partition("[keystone_authtoken]")[2].partition("\n[")[0]
    assert "auth_url = http://127.0.0.1:" in section
    assert ("auth_type = quorate_password" in section) == is_local


def test_alias_without_floating_addresses_leads_to_the_instances_that_it_publishes() -> None:
    site = Site(topology(frontend=f"{{kind: local, {DNS}}}"))
    assert projects.catalog(site)["keystone"] == {
        "public": "http://identity.example.org:5000/v3",
        "internal": f"http://127.0.0.1:{site.proxied['keystone']}/v3",
    }


@pytest.mark.parametrize("frontend", ["", f"{{{ONE}, haproxy: false, serves: [keystone]}}"])
def test_topology_whose_endpoints_would_name_one_node_is_refused(frontend: str) -> None:
    with pytest.raises(Problem, match="without HAProxy"):
        require_deployable(Site(topology(frontend=frontend)))
