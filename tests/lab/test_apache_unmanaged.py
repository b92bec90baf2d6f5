"""A resource shares Apache with an application that Pacemaker does not manage. Both are tiny stand-ins."""

from __future__ import annotations

import pytest

from quorate.lib.rc import ERR_GENERIC, NOT_RUNNING
from tests.support.lab.openstack import Resource, status
from tests.support.lab.sandbox import Sandbox

pytestmark = pytest.mark.stage("agents")

MANAGED = "http://localhost:5000/v3"
UNMANAGED = "http://localhost:9311/"
SITES = """
rm -f /etc/apache2/sites-enabled/* /etc/apache2/conf-enabled/*horizon*
chmod 0644 /etc/keystone/keystone.conf
site() {
cat > /srv/$1.py <<END
import os
def application(environ, start_response):
    start_response("200 OK", [])
    return [b"%d" % os.getpid()]
END
cat > /etc/apache2/sites-enabled/$1.conf <<END
Listen $2
<VirtualHost *:$2>
    WSGIDaemonProcess $1 user=$3 threads=1 display-name=%{GROUP}
    WSGIProcessGroup $1
    WSGIScriptAlias / /srv/$1.py
    <Directory /srv>
        Require all granted
    </Directory>
</VirtualHost>
END
}
site keystone-public 5000 keystone
site other 9311 daemon
if [ -d /run/systemd/system ]; then systemctl start apache2; else apache2ctl start; fi
"""


@pytest.fixture(params=["systemd_sandbox", "sandbox"], ids=["systemd", "direct"])
def node(request: pytest.FixtureRequest) -> Sandbox:
    sandbox: Sandbox = request.getfixturevalue(request.param)
    sandbox.sh(SITES)
    return sandbox


def serving_pid(node: Sandbox, url: str) -> str:
    return node.sh(f"curl -fs -m 30 --retry 10 --retry-connrefused {url}")


def assert_only_the_resource_stops(node: Sandbox, keystone: Resource) -> None:
    for _ in range(2):
        keystone.expect("stop")
        keystone.expect("probe", NOT_RUNNING)
        assert status(node, MANAGED) == 503
        assert status(node, UNMANAGED) == 200


def test_an_unmanaged_application_outlives_stops_and_recoveries(node: Sandbox) -> None:
    keystone = Resource(node, "keystone", unit="apache2")
    serving_pid(node, MANAGED)
    keystone.expect("probe")
    main = keystone.pid()
    # The first stop loads the agent's rule, with a graceful restart.
    assert_only_the_resource_stops(node, keystone)
    keystone.expect("start")

    unmanaged = serving_pid(node, UNMANAGED)
    hung = serving_pid(node, MANAGED)
    node.sh(f"kill -STOP {hung}")
    keystone.expect("monitor", ERR_GENERIC, check_timeout="2")
    assert_only_the_resource_stops(node, keystone)
    keystone.expect("start")
    assert serving_pid(node, MANAGED) != hung
    assert serving_pid(node, UNMANAGED) == unmanaged
    assert keystone.pid() == main

    # In a recovery, the start can come before Apache has replaced the daemon process that the stop has ended.
    for _ in range(5):
        keystone.expect("stop")
        keystone.expect("start")
        assert serving_pid(node, UNMANAGED) == unmanaged

    for fault in ("kill -KILL {}", "kill -STOP {}", "pkill -STOP -P {}"):
        node.sh(fault.format(keystone.pid()))
        assert_only_the_resource_stops(node, keystone)
        keystone.expect("start")

    if node.run("test", "-d", "/run/systemd/system").rc == 0:
        assert node.sh("systemctl show --value -p Restart apache2") == "no"
        keystone.expect("stop")
        assert node.sh("systemctl show --value -p Restart apache2") != "no"
        keystone.expect("start")

    node.sh("rm /etc/apache2/sites-enabled/other.conf")
    keystone.expect("stop")
    assert node.run("pgrep", "apache2").rc == 1
