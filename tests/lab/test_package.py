"""Install, upgrade and remove the Debian package in one container."""

from __future__ import annotations

import pytest

from quorate import __version__
from quorate.admin.installer import deb
from quorate.admin.workstation.cluster import File
from quorate.lab.docker import archive
from quorate.lab.images.layers import PACKAGE_FILE
from tests.support.lab.pacemaker_shell import start_pacemaker
from tests.support.lab.sandbox import Sandbox
from tests.support.releases import NEXT_VERSION, next_release

pytestmark = pytest.mark.stage("agents")

AGENTS = "/usr/lib/ocf/resource.d/quorate"
ADD_RESOURCE = """
crm_attribute --name stonith-enabled --update false
cibadmin --create --scope resources -X '<primitive id="sentinel" class="ocf" provider="quorate" type="sentinel"/>'
timeout 90 sh -c 'until crm_mon -1 | grep Started; do sleep 1; done'
"""


def test_monitors_and_the_sentinel_survive_an_upgrade(systemd_sandbox: Sandbox) -> None:
    node = systemd_sandbox
    package = File("/root/next.deb", deb.build(next_release())[1])
    archive.put_files(node.container, [package], archive.read_accounts(node.container))
    assert node.agent("sentinel", "start").rc == 0
    pid = node.sh("systemctl show -P MainPID quorate-sentinel")

    results = node.sh(f"""
        rm /usr/sbin/policy-rc.d
        dpkg --install {package.path} >/dev/null &
        while kill -0 $! 2>/dev/null; do
            OCF_RESOURCE_INSTANCE=sentinel {AGENTS}/sentinel monitor && echo ok || echo failed
        done
        wait $!
    """)
    assert set(results.splitlines()) == {"ok"}
    assert f'version="{NEXT_VERSION}"' in node.sh(f"{AGENTS}/galera meta-data")

    # The old sentinel imports this agent only now. It grants a lease only if the agent's health check works.
    assert node.agent("dashboard", "start").rc == 0
    node.sh("timeout 60 sh -c 'until test -s /run/quorate/leases/dashboard; do sleep 0.5; done'")
    assert node.sh("systemctl show -P MainPID quorate-sentinel") == pid != "0"
    assert set(node.sh("cd /usr/lib/systemd/system; systemctl is-enabled quorate-*").split()) <= {"static", "disabled"}

    # An interrupted upgrade leaves the running version intact.
    node.sh(f"dpkg --unpack {PACKAGE_FILE}")
    assert f'version="{NEXT_VERSION}"' in node.sh(f"{AGENTS}/galera meta-data")
    node.sh("dpkg --configure --pending")
    assert f'version="{__version__}"' in node.sh(f"{AGENTS}/galera meta-data")


def test_removal_is_refused_until_the_node_is_in_standby(systemd_sandbox: Sandbox) -> None:
    node = systemd_sandbox
    start_pacemaker(node)
    node.sh(ADD_RESOURCE)
    refused = node.run("dpkg", "--remove", "quorate-agents")
    assert refused.rc != 0
    assert "runs sentinel" in refused.output
    assert node.agent("sentinel", "monitor").rc == 0

    node.sh("crm --wait node standby; dpkg --purge quorate-agents")
    assert node.sh("find /usr /etc/logrotate.d -name '*quorate*' ! -name '*quorate?lab'") == ""


def test_logrotate_rotates_output_that_stays_open(sandbox: Sandbox) -> None:
    sandbox.sh("""
        mkdir -p /var/log/quorate; exec 3>>/var/log/quorate/x.out
        echo before >&3; logrotate --force /etc/logrotate.d/quorate-agents; echo after >&3
    """)
    assert sandbox.sh("zcat /var/log/quorate/x.out.1.gz") == "before"
    assert sandbox.sh("cat /var/log/quorate/x.out") == "after"
