"""Keystone and nova-api under uWSGI and standalone: TLS, single addresses, IPv6 and refused layouts."""

from __future__ import annotations

import pytest

from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS
from tests.support.lab import openstack
from tests.support.lab.openstack import CA, CERTIFICATE_NAME, Resource, status
from tests.support.lab.sandbox import Sandbox

pytestmark = pytest.mark.stage("agents")


@pytest.fixture(params=["systemd_sandbox", "sandbox"], ids=["systemd", "direct"])
def node(request: pytest.FixtureRequest) -> Sandbox:
    sandbox: Sandbox = request.getfixturevalue(request.param)
    sandbox.sh(openstack.SETUP)
    return sandbox


def test_keystone_with_certificates_serves_https(node: Sandbox) -> None:
    node.sh(openstack.KEYSTONE_CERTIFICATE)
    keystone = Resource(node, "keystone")
    keystone.expect("probe", NOT_RUNNING)
    keystone.expect("start")
    assert status(node, "https://localhost:5000/v3") == 200
    assert status(node, "http://localhost:5000/v3") == 0
    for action, rc in (("monitor", NOT_RUNNING), ("stop", SUCCESS)):
        assert node.agent("keystone", action, instance="other", binary="/none", config="/none").rc == rc
        assert node.agent("keystone", action, instance="other", port="5001").rc == rc
    keystone.expect("monitor")
    keystone.expect("monitor", ca_file=CA, host_header=f"{CERTIFICATE_NAME}:5000")
    assert "mismatch" in keystone.expect("monitor", DEGRADED, ca_file=CA, host_header="other.cloud.test")
    keystone.expect("monitor", DEGRADED, ca_file="/etc/ssl/test/other.pem")
    keystone.expect("monitor", DEGRADED, ca_file="/etc/ssl/test/other.pem", probe_path="/missing")
    keystone.expect("stop")
    keystone.expect("monitor", NOT_RUNNING)

    moved = Resource(node, "keystone", bind="fd00::1", port="5443")
    moved.expect("start")
    assert status(node, "https://[fd00::1]:5443/v3") == 200
    assert status(node, "https://[::1]:5443/v3") == 0
    moved.expect("monitor")
    moved.expect("stop")
    assert status(node, "https://[fd00::1]:5443/v3") == 0


def test_nova_api_under_uwsgi_and_standalone(node: Sandbox) -> None:
    node.sh(openstack.NOVA_DATABASES)
    node.sh("""echo 'DAEMON_ARGS=$(echo "$DAEMON_ARGS" | sed "s/ :/ 192.0.2.1:/")' > /etc/default/nova-api""")
    nova = Resource(node, "nova-api")
    nova.expect("start")
    assert status(node, "http://192.0.2.1:8774/") == 200
    assert status(node, "http://127.0.0.1:8774/") == 0
    nova.expect("monitor")
    nova.expect("monitor", DEGRADED, tls="true", check_timeout="5")
    nova.expect("stop")

    node.sh(
        "printf '%s\\n' [DEFAULT] osapi_compute_listen=fd00::1 osapi_compute_listen_port=18774 "
        "enabled_ssl_apis=osapi_compute [wsgi] ssl_cert_file=/etc/ssl/test/api.crt ssl_key_file=/etc/ssl/test/api.pem "
        "> /etc/nova/nova.conf.d/listen.conf"
    )
    url = "https://[fd00::1]:18774/"
    nova = Resource(node, "nova-api", binary="/usr/bin/nova-api")
    nova.expect("start")
    assert status(node, url) == 200
    nova.expect("monitor")
    node.sh(f"kill -STOP {nova.pid()}")
    nova.expect("monitor", ERR_GENERIC)
    nova.expect("stop")

    # As ocf:openstack:nova-api starts it.
    node.sh("su nova -s /bin/sh -c 'nova-api >/dev/null 2>&1 &'")
    node.sh(f"curl -gks --retry 150 --retry-delay 1 --retry-connrefused {url}")
    nova.expect("probe")
    nova.expect("stop")
    assert node.run("pgrep", "-u", "nova", "nova-api").rc == 1


def test_unsupported_layouts_are_refused(node: Sandbox) -> None:
    keystone, nova, dashboard = (Resource(node, name) for name in ("keystone", "nova-api", "dashboard"))
    for resource in (keystone, nova, dashboard):
        resource.expect("validate-all")
    assert "plain HTTP" in keystone.expect("validate-all", ERR_ARGS, tls="true")
    assert "ca_file" in keystone.expect("validate-all", ERR_ARGS, ca_file="/etc/passwd")
    assert "standalone" in keystone.expect("validate-all", ERR_ARGS, binary="/usr/bin/keystone-wsgi-public")
    assert "WSGIScriptAlias" in keystone.expect("validate-all", ERR_INSTALLED, unit="apache2")
    assert "osapi_compute_listen" in nova.expect("validate-all", ERR_ARGS, binary="/usr/bin/nova-api", port="1")
    assert "Listen" in dashboard.expect("validate-all", ERR_ARGS, port="81")
    assert "SSLEngine" in dashboard.expect("validate-all", ERR_ARGS, port="80", tls="true")
    node.sh(openstack.KEYSTONE_CERTIFICATE + "install -d -o root -m 0700 /etc/keystone/ssl/private")
    assert "plain HTTP" in keystone.expect("validate-all")
    node.sh("echo 'DAEMON_ARGS=\"--socket /run/keystone/socket\"' > /etc/default/keystone")
    assert "proxy" in keystone.expect("validate-all", ERR_ARGS)
    node.sh(openstack.KEYSTONE_SITE)
    assert "unit=apache2" in keystone.expect("validate-all", ERR_ARGS)
    keystone.expect("validate-all", unit="apache2")
    node.sh("echo WSGIProcessGroup keystone > /etc/apache2/conf-enabled/group.conf")
    assert "process group" in keystone.expect("validate-all", unit="apache2")
