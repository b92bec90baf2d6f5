"""Each reference cluster is deployed from its example over ssh, survives two faults, is changed, and is restored."""

from __future__ import annotations

import shutil
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import yaml

from quorate.admin.workstation.deploy.services.keystone import User
from quorate.lab.chaos import runner, scenarios
from quorate.lab.chaos.scenario import CLIENTS
from quorate.lab.cluster import health
from quorate.lab.cluster.clients import DEMO_PROJECT, DEMO_USER
from quorate.lab.docker import engine
from quorate.lab.docker.restore import LabRestorer
from quorate.lab.images import layers
from quorate.lab.workloads.base import LoadProfile
from quorate.lab.workloads.sql_set import ProxiedSqlSet
from tests.support.browser import check_horizon
from tests.support.lab.backups import ARCHIVE, CONSENT, add_user, login_statuses
from tests.support.lab.capture import assert_nothing_readable
from tests.support.lab.deployments import assert_clean
from tests.support.lab.outcomes import assert_valid, print_verdicts
from tests.support.lab.procedures import under_load
from tests.support.machines import Machines
from tests.support.reference_clusters import REFERENCES, Reference, reference_machines

pytestmark = [
    pytest.mark.stage("reference-default", cases=["default"]),
    pytest.mark.stage("reference-original", cases=["original"]),
    pytest.mark.stage("reference-recommended", cases=["recommended"]),
]

# Seconds for a node to boot and start all services. An NDB data node then still copies its rows.
RECOVERY = 600.0


def assert_a_machine_with_data_is_refused(machines: Machines) -> None:
    lab = machines.lab
    node = lab.nodes[1]
    database = "/var/lib/mysql/shop"
    lab.exec(node, ["install", "-D", "/dev/null", f"{database}/db.opt"])
    assert f"{node} has data of its own in {database}" in machines.run("deploy", "--yes", rc=2)
    lab.exec(node, ["rm", "-r", database])


def inject(machines: Machines, name: str, queue: str) -> runner.Outcome:
    """Run the scenario *name* with its API, SQL and RPC clients and its limit, and with the workload *queue*."""
    scenario = scenarios.find(name)
    profiles = {**scenario.profiles, queue: LoadProfile(rate=4.0)}
    scenario = replace(scenario, workloads=(*scenario.workloads, queue), profiles=profiles, recovery=RECOVERY)
    outcome = runner.run(scenario, machines.lab, machines.directory / name, seed=1)
    print_verdicts(outcome)
    assert not outcome.error, outcome.error
    LabRestorer(machines.lab).restore(audited=True)
    return outcome


def change_a_setting(machines: Machines, queue: str) -> None:
    """This one restarts the brokers in turn, so the queues must hand their messages on. Keystone and SQL continue."""
    lab = machines.lab
    topology = yaml.safe_load((machines.directory / "topology.yaml").read_text())
    topology["config"]["rabbitmq"]["channel_max"] = 1234

    def deploy() -> None:
        machines.deploy(yaml.safe_dump(topology, sort_keys=False))

    shutil.copytree(machines.site, machines.directory / "stale")
    under_load(lab, machines.directory / "change", deploy, (*CLIENTS, queue), ("ping-keystone", ProxiedSqlSet.name))
    for node in lab.nodes:
        setting = lab.exec(node, ["rabbitmqctl", "eval", "application:get_env(rabbit, channel_max)."], timeout=120)
        assert setting.out.strip() == "{ok,1234}"
    # An earlier copy of the site could overwrite newer keys.
    assert "is out of date" in machines.run("deploy", "--site", "stale", "--yes", rc=2)


def back_up_and_restore(machines: Machines) -> None:
    lab = machines.lab
    earlier_user = add_user(lab)
    machines.run("backup", ARCHIVE)
    later_user = add_user(lab)
    assert login_statuses(lab, later_user) == {201}
    machines.run("restore", ARCHIVE, *CONSENT)
    health.wait_serving(lab, RECOVERY)
    assert login_statuses(lab, earlier_user) == {201}
    assert login_statuses(lab, later_user) == {401}


def assert_every_panel_of_horizon_loads(machines: Machines, address: str) -> None:
    lab = machines.lab
    panels = partial(check_horizon, lab.client, lab.layout.network, f"https://{address}/horizon/")
    assert "admin/flavors" in panels(user="admin", password=lab.secrets.admin_password)
    assert "project/key_pairs" in panels(user=DEMO_USER, password=lab.secrets.demo_password)


@pytest.mark.timeout(5400)
@pytest.mark.parametrize("reference", REFERENCES, ids=lambda reference: reference.name)
def test_from_deployment_to_restore(reference: Reference, tmp_path: Path) -> None:
    queue = f"queue-{reference.queues}"
    # The stage `deploy` does this on Debian 12.
    opens_horizon = reference.name == "recommended"
    if opens_horizon:
        # Building the browser's image beside the cluster would starve it.
        layers.ensure_clients(engine.connect())
    with reference_machines(reference, tmp_path) as machines:
        assert_a_machine_with_data_is_refused(machines)
        machines.run("deploy", "--yes")
        add_user(machines.lab, User(DEMO_USER, machines.lab.secrets.demo_password, DEMO_PROJECT, ["member"]))
        assert_nothing_readable(machines.lab)
        pulled_plug = inject(machines, "pull-plug-on-holder", queue)
        hung_node = inject(machines, "hung-node-on-holder", queue)
        change_a_setting(machines, queue)
        back_up_and_restore(machines)
        assert_clean(machines)
        if opens_horizon:
            assert_every_panel_of_horizon_loads(machines, dict(machines.lab.topology.frontend.addresses)["internal"])
    # These come last, so that a slow failover does not hide the results of the later steps.
    assert_valid(pulled_plug)
    assert_valid(hung_node)
