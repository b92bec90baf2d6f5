"""Debian's Horizon sites, and Keystone and Horizon in one Apache."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate.lib.rc import DEGRADED, ERR_GENERIC, NOT_RUNNING
from tests.support.lab import openstack
from tests.support.lab.openstack import CA, CERTIFICATE_NAME, Resource, status
from tests.support.lab.pacemaker_shell import start_pacemaker
from tests.support.lab.sandbox import Sandbox

pytestmark = pytest.mark.stage("agents")

IDENTITY = "http://localhost:5000/v3"
LOGIN = "http://localhost/horizon/auth/login/"
BREAK_HORIZON = "echo 'raise RuntimeError' > /usr/share/openstack-dashboard/wsgi.py"
RESOURCES = """
crm -F configure load update - <<END
property stonith-enabled=false load-threshold=9000% node-action-limit=4
op_defaults timeout=180
primitive sentinel ocf:quorate:sentinel
primitive keystone ocf:quorate:keystone params unit=apache2 op monitor interval=1h op start timeout=180
primitive dashboard ocf:quorate:dashboard op monitor interval=1h op start timeout=180
END
"""


@pytest.fixture(params=["systemd_sandbox", "sandbox"], ids=["systemd", "direct"])
def node(request: pytest.FixtureRequest) -> Sandbox:
    sandbox: Sandbox = request.getfixturevalue(request.param)
    sandbox.sh(openstack.SETUP)
    return sandbox


def wait_for(node: Sandbox, condition: str) -> None:
    outcome = node.run("timeout", "240", "bash", "-c", f"until {condition}; do sleep 1; done")
    assert outcome.rc == 0, f"{condition}\n{node.run('crm_mon', '-1rf').output}"


def together(action: str, *resources: Resource) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda resource: resource.expect(action), resources))


def test_stock_horizon_is_monitored_and_its_logs_rotate(node: Sandbox) -> None:
    dashboard = Resource(node, "dashboard")
    dashboard.expect("start")
    pid = dashboard.pid()
    assert "400" in dashboard.expect("monitor", DEGRADED, host_header="127.0.0.1")
    node.sh("logrotate -f /etc/logrotate.d/apache2")
    wait_for(node, "grep -q resuming /var/log/apache2/error.log")
    dashboard.expect("monitor")
    assert dashboard.pid() == pid
    wait_for(node, "grep -q quorate-monitor /var/log/apache2/*access.log")
    dashboard.expect("stop")
    dashboard.expect("monitor", NOT_RUNNING)


def test_a_redirect_to_https_does_not_hide_a_broken_horizon(node: Sandbox) -> None:
    node.sh(f"""{openstack.HORIZON_DAEMON_MODE}
        cd /etc/apache2; rm sites-enabled/*; a2enmod rewrite; a2ensite openstack-dashboard-ssl{{,-redirect}}
        printf 'Listen [fd00::1]:%s\\n' 80 443 > ports.conf
        sed -i 's,certs/ssl-cert.*,test/api.crt,; s,private/ssl-cert.*,test/api.pem,' sites-available/*-ssl.conf
        echo 'ALLOWED_HOSTS = ["{CERTIFICATE_NAME}"]' > /etc/openstack-dashboard/local_settings.d/_9999_test.py
    """)
    direct = Resource(node, "dashboard")
    redirected = Resource(node, "dashboard", port="80")
    direct.expect("start")
    direct.expect("monitor", ca_file=CA, host_header=CERTIFICATE_NAME)
    redirected.expect("monitor")
    direct.expect("monitor", probe_path="/i18n/js/horizon/")
    node.sh(BREAK_HORIZON)
    assert status(node, "http://[fd00::1]/auth/login/") == 302
    assert "500" in redirected.expect("monitor", DEGRADED)
    assert "500" in direct.expect("monitor", DEGRADED, unresponsive_timeout="0")
    direct.expect("stop")


def test_resources_in_one_apache_stop_and_recover_independently(node: Sandbox) -> None:
    node.sh(openstack.KEYSTONE_SITE + openstack.HORIZON_DAEMON_MODE)
    keystone = Resource(node, "keystone", unit="apache2")
    dashboard = Resource(node, "dashboard")
    keystone.expect("probe", NOT_RUNNING)
    dashboard.expect("probe", NOT_RUNNING)
    keystone.expect("start")
    assert status(node, LOGIN) == 503
    dashboard.expect("start")
    pid = keystone.pid()

    for stopped, url, other_url in ((keystone, IDENTITY, LOGIN), (dashboard, LOGIN, IDENTITY)):
        request = f"curl -s -m 10 -o /dev/null -w '%{{http_code}}\\n' {other_url}"
        client = node.sh(f"while sleep 0.3; do {request} || true; done > /tmp/statuses 2>&1 & echo $!")
        if stopped is keystone:
            node.sh("kill -STOP $(pgrep -u keystone)")
            keystone.expect("monitor", ERR_GENERIC, check_timeout="2")
        for _ in range(2):
            stopped.expect("stop")
            stopped.expect("probe", NOT_RUNNING)
        assert status(node, url) == 503
        stopped.expect("start")
        assert node.sh(f"kill {client}; sort -u /tmp/statuses") == "200"
    assert keystone.pid() == dashboard.pid() == pid

    # The main process is alive, but no worker responds.
    node.sh(f"kill -STOP $(pgrep -P {pid})")
    keystone.expect("stop")
    keystone.expect("start")
    dashboard.expect("stop")
    dashboard.expect("start")
    assert keystone.pid() == dashboard.pid() != pid

    node.sh(f"kill -KILL {keystone.pid()}")
    for action in ("stop", "start", "monitor", "stop"):
        together(action, keystone, dashboard)
    assert node.run("pgrep", "apache2").rc == 1
    assert node.sh("find /run/quorate-stopped -type f") == ""


def test_a_running_shared_apache_is_adopted(node: Sandbox) -> None:
    """Both applications are on port 80, and Horizon is embedded in Apache's workers."""
    node.sh(f"""{openstack.KEYSTONE_SITE}
        sed -i -E '/Listen|VirtualHost|ProcessGroup/d; s,Alias / (.*),Alias /identity \\1 process-group=keystone,' \\
          /etc/apache2/sites-enabled/keystone.conf
        apache2ctl start
    """)
    keystone = Resource(node, "keystone", unit="apache2")
    dashboard = Resource(node, "dashboard")
    wait_for(node, "curl -fs localhost/identity/v3")
    together("probe", keystone, dashboard)
    pid = keystone.pid()
    dashboard.expect("stop")
    keystone.expect("monitor")
    assert status(node, LOGIN) == 503
    dashboard.expect("start")
    assert dashboard.pid() == pid
    node.sh("echo Invalid > /etc/apache2/apache2.conf")
    together("stop", keystone, dashboard)
    assert node.run("pgrep", "apache2").rc == 1


def test_an_apache_of_the_heartbeat_agent_is_adopted(systemd_sandbox: Sandbox) -> None:
    node = systemd_sandbox
    node.sh("a2enmod ssl; OCF_ROOT=/usr/lib/ocf OCF_RESOURCE_INSTANCE=a /usr/lib/ocf/resource.d/heartbeat/apache start")
    dashboard = Resource(node, "dashboard")
    dashboard.expect("probe")
    dashboard.expect("stop")
    assert node.run("pgrep", "apache2").rc == 1


def test_the_sentinel_watches_each_resource_of_a_shared_apache(systemd_sandbox: Sandbox) -> None:
    node = systemd_sandbox
    node.sh(openstack.SETUP + openstack.KEYSTONE_SITE + openstack.HORIZON_DAEMON_MODE)
    start_pacemaker(node)
    node.sh(RESOURCES)
    watched = "[ -e /run/quorate/leases/keystone -a -e /run/quorate/leases/dashboard ]"
    wait_for(node, watched)
    node.sh("crm_resource -r keystone --meta -p target-role -v Stopped; crm_resource --wait; sleep 10")
    assert status(node, IDENTITY) == 503
    assert status(node, LOGIN) == 200
    node.sh("crm_resource -r keystone --meta -d target-role; crm_resource --wait")
    assert "fail-count" not in node.sh("cibadmin -Q -o status")
    # The monitors run hourly, so only the sentinel can notice these.
    for signal in ("KILL", "STOP"):
        pid = Resource(node, "keystone").pid()
        node.sh(f"kill -{signal} {pid}")
        wait_for(node, f"! grep -qs '^{pid} ' /run/quorate/*.pid && {watched}")
        node.sh("crm_resource --wait")
        assert status(node, IDENTITY) == 200
        assert status(node, LOGIN) == 200
