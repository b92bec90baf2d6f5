"""The agents with real services on a node of the running cluster.

Disruptive manual actions run in maintenance mode, so that Pacemaker does not react.
"""

from __future__ import annotations

import re
import time
from concurrent.futures import ThreadPoolExecutor
from xml.etree import ElementTree

import pytest

from quorate.agents.registry import BY_NAME
from quorate.lab.docker.lab import Lab
from quorate.lab.services import BASE_SERVICES
from quorate.lib.rc import DEGRADED, ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS
from tests.support.lab.agent_actions import (
    NODE,
    assert_monitor_detects_sigstop,
    assert_ocf_tester_passes,
    exit_reason,
    maintenance_mode,
    pid_of,
    run_action,
)
from tests.support.lab.queues import fill, mirrors
from tests.support.lab.release import needs_mirrors

pytestmark = [pytest.mark.stage("agents"), pytest.mark.usefixtures("polling")]

NAMES = tuple(BY_NAME)
# The agents of NDB and of the profiles are tested in their own labs.
INSTALLED = (*(each.name for each in BASE_SERVICES if not each.name.startswith("ndb-")), "sentinel")
# The agents that are configured in the polling CIB.
SERVICES = tuple(name for name in INSTALLED if name != "sentinel")


@pytest.mark.parametrize("name", NAMES)
def test_every_tool_reads_the_metadata(shared_lab: Lab, name: str) -> None:
    shortdesc = BY_NAME[name].shortdesc
    for argv in (
        ["crm", "ra", "info", f"ocf:quorate:{name}"],
        ["pcs", "resource", "describe", f"ocf:quorate:{name}"],
        ["crm_resource", "--show-metadata", f"ocf:quorate:{name}"],
    ):
        result = shared_lab.exec(NODE, argv, timeout=60)
        assert shortdesc in result.out, argv
        assert BY_NAME[name].parameters[-1].name in result.out, argv
        assert "rror" not in result.err, argv


@pytest.mark.parametrize("name", NAMES)
def test_ocf_1_0_metadata_matches_the_dtd(shared_lab: Lab, name: str) -> None:
    shell = f"OCF_RA_VERSION_MINOR=0 /usr/lib/ocf/resource.d/quorate/{name} meta-data | xmllint --noout --valid -"
    result = shared_lab.exec(NODE, ["sh", "-c", f"cd /usr/share/resource-agents && {shell}"], check=False)
    assert result.rc == 0
    assert result.err == ""


@pytest.mark.stage("core")
@pytest.mark.parametrize("name", INSTALLED)
def test_ocf_tester_passes(maintenance: Lab, name: str) -> None:
    assert_ocf_tester_passes(maintenance, name)


def test_monitor_fails_if_erlang_schedulers_are_blocked(maintenance: Lab) -> None:
    """The port accepts connections but no thread is runnable, so the broker is hung and not overloaded."""
    block = "erts_debug:set_internal_state(available_internal_state, true), spawn(fun() -> timer:sleep(1000), "
    block += "erts_debug:set_internal_state(block, 10000) end)."
    maintenance.exec(NODE, ["rabbitmqctl", "-q", "eval", block], timeout=30)
    time.sleep(2)
    result = run_action(maintenance, "rabbitmq", "monitor")
    assert result.rc == ERR_GENERIC
    assert exit_reason(result) == "127.0.0.1:5672 accepted the connection but did not answer within 5.0 s"
    # Wait for the block to end. Otherwise the reprobe finds a failure while recovery is still disabled.
    deadline = time.monotonic() + 20
    while run_action(maintenance, "rabbitmq", "monitor").rc != SUCCESS:
        assert time.monotonic() < deadline, "the broker is still unresponsive"


@pytest.mark.parametrize("name", SERVICES)
def test_monitor_fails_if_the_main_process_is_suspended(maintenance: Lab, name: str) -> None:
    assert_monitor_detects_sigstop(maintenance, name)


def test_monitor_fails_if_all_workers_are_suspended(maintenance: Lab) -> None:
    """The main process runs and the socket accepts connections, but requests get no response."""
    workers = maintenance.exec(NODE, ["pgrep", "-P", pid_of(maintenance, "keystone")]).out.split()
    assert workers
    maintenance.exec(NODE, ["kill", "-STOP", *workers])
    try:
        result = run_action(maintenance, "keystone", "monitor", params={"check_timeout": "2s"})
        assert result.rc == ERR_GENERIC
        assert "suspended by SIGSTOP" in exit_reason(result)
    finally:
        maintenance.exec(NODE, ["kill", "-CONT", *workers])


def is_shown_degraded(lab: Lab, name: str) -> bool:
    """Return whether crm_mon shows a degraded monitor of *name*. Uses the code, as the text varies by release."""
    shown = ElementTree.fromstring(lab.exec("n1", ["crm_mon", "-1", "--output-as", "xml"]).out)
    failures = [(item.get("op_key", ""), item.get("exitcode")) for item in shown.iter("failure")]
    return any(key.startswith(f"{name}_monitor_") and code == str(int(DEGRADED)) for key, code in failures)


@pytest.mark.parametrize("name", ["keystone", "nova-api"])
def test_api_without_its_database_is_degraded_and_not_restarted(lab: Lab, name: str) -> None:
    """Covers both a manual deep monitor and Pacemaker's recurring one."""
    before = pid_of(lab, name)
    rule = ["OUTPUT", "-p", "tcp", "--dport", "3307", "-j", "REJECT", "--reject-with", "tcp-reset"]
    lab.exec(NODE, ["iptables", "-I", *rule])
    try:
        shallow = run_action(lab, name, "monitor", depth=0)
        deep = run_action(lab, name, "monitor", depth=10)
        assert shallow.rc == SUCCESS, shallow.err
        assert deep.rc == DEGRADED
        assert "The API responds, but the database" in exit_reason(deep)
        for secret in lab.secrets.values():
            assert secret not in deep.err
        # Longer than the deep monitor's interval (30 s) plus its duration.
        deadline = time.monotonic() + 45
        while time.monotonic() < deadline and not is_shown_degraded(lab, name):
            time.sleep(2)
        assert is_shown_degraded(lab, name)
        assert pid_of(lab, name) == before
    finally:
        lab.exec(NODE, ["iptables", "-D", *rule])
        lab.exec("n1", ["quorate-recover", "--cleanup"], timeout=200, check=False)
    assert run_action(lab, name, "monitor", depth=10).rc == SUCCESS


def test_validate_reports_invalid_parameters(shared_lab: Lab) -> None:
    lab = shared_lab
    for name, params, rc, expected in (
        ("keystone", {"port": "70000"}, ERR_CONFIGURED, "parameter port must be between 1 and 65535, not 70000"),
        (
            "rabbitmq",
            {"mirror": "some"},
            ERR_CONFIGURED,
            "parameter mirror must be one of all, exactly, none, not 'some'",
        ),
        ("galera", {"peers": "n1"}, ERR_CONFIGURED, "Parameter peers must contain name=address pairs, not 'n1'"),
        ("galera", {"peers": ""}, ERR_CONFIGURED, "parameter peers is required and has no value"),
        ("dashboard", {"binary": "/none"}, ERR_INSTALLED, "/none is not installed on this host (parameter binary)"),
    ):
        result = run_action(lab, name, "validate-all", params=params)
        assert result.rc == rc
        assert exit_reason(result) == expected
        assert result.out == ""


@needs_mirrors
def test_deep_monitor_synchronises_an_unsynchronised_mirror(lab: Lab) -> None:
    """RabbitMQ does not retry a cancelled synchronisation by itself."""
    queue = "forgotten"
    fill(lab, "n1", queue, 100)
    # Cancel every synchronisation until shortly after the mirror has returned.
    cancel_sync = f"""
        Name = rabbit_misc:r(<<"/">>, queue, <<"{queue}">>),
        Forget = fun Next(0) -> ok; Next(Left) ->
            {{ok, Q}} = rabbit_amqqueue:lookup(Name),
            catch rabbit_amqqueue:cancel_sync_mirrors(amqqueue:get_pid(Q)),
            timer:sleep(1),
            Next(case amqqueue:get_slave_pids(Q) of [_, _] -> Left - 1; _ -> Left end)
        end,
        Forget(1000)."""
    # Synchronisation takes only milliseconds and may finish before it is cancelled, so retry.
    with maintenance_mode(lab):
        for _ in range(8):
            lab.exec(NODE, ["rabbitmqctl", "stop_app"], timeout=60)
            with ThreadPoolExecutor(1) as pool:
                cancelling = pool.submit(lab.exec, "n1", ["rabbitmqctl", "eval", cancel_sync], timeout=120)
                lab.exec(NODE, ["rabbitmqctl", "start_app"], timeout=60)
                cancelling.result()
            if mirrors(lab, "n1", queue) == (2, 1):
                break
        else:
            pytest.fail("test setup failed: the mirror was synchronised in every attempt")
        run_action(lab, "rabbitmq", "monitor", depth=20)
        assert mirrors(lab, "n1", queue) == (2, 1), "a monitor repairs nothing in maintenance mode"
    assert run_action(lab, "rabbitmq", "monitor", depth=20).rc == SUCCESS
    assert mirrors(lab, "n1", queue) == (2, 2)


def test_world_readable_credentials_are_a_warning(shared_lab: Lab) -> None:
    path = "/etc/keystone/keystone.conf.d/60-quorate.conf"
    shared_lab.exec(NODE, ["chmod", "0644", path])
    try:
        result = run_action(shared_lab, "keystone", "validate-all")
        assert result.rc == SUCCESS
        assert f"{path} holds credentials but its mode is 0644" in result.err
    finally:
        shared_lab.exec(NODE, ["chmod", "0640", path])
    assert run_action(shared_lab, "keystone", "validate-all").rc == SUCCESS


def test_probe_and_stop_work_where_the_service_is_not_installed(shared_lab: Lab) -> None:
    """The binary and configuration are missing. The running servers belong to other resources and are ignored."""
    env = {"OCF_ROOT": "/usr/lib/ocf", "OCF_RESOURCE_INSTANCE": "elsewhere", "OCF_RESKEY_CRM_meta_interval": "0"}
    missing = {"OCF_RESKEY_binary": "/none", "OCF_RESKEY_config": "/none", "OCF_RESKEY_check_timeout": "soon"}
    for name in NAMES:
        for action, rc in (("monitor", NOT_RUNNING), ("stop", SUCCESS)):
            agent = f"/usr/lib/ocf/resource.d/quorate/{name}"
            # These two read their binary and configuration only without systemd. The unit identifies their server.
            unit = {"OCF_RESKEY_unit": "none.service"} if name in ("haproxy", "memcached") else {}
            result = shared_lab.exec(NODE, [agent, action], env={**env, **missing, **unit}, check=False)
            assert result.rc == rc, (name, action)
            assert result.err == "", (name, action)


def test_no_secret_in_a_process_list_a_log_or_the_cib(lab: Lab) -> None:
    secrets = [secret for secret in lab.secrets.values() if len(secret) > 8]
    assert secrets
    script = (
        "cat /proc/[0-9]*/cmdline | tr '\\0' ' '; cat /var/log/pacemaker/pacemaker.log /var/log/quorate/* 2>/dev/null"
    )
    for node in lab.nodes:
        output = lab.exec(node, ["sh", "-c", script], timeout=60, check=False).out
        assert "uwsgi" in output
        assert not [secret for secret in secrets if secret in output], node
    cib = lab.exec(NODE, ["cibadmin", "--query"]).out
    assert not [secret for secret in secrets if secret in cib]


def test_galera_is_degraded_while_read_only_or_desynced(lab: Lab) -> None:
    """The resource must be managed, because a monitor makes no test write in maintenance mode."""
    assert run_action(lab, "galera", "monitor", depth=10).rc == SUCCESS
    for variable, expected in (
        ("read_only", "The server refuses writes: .*--read-only.*"),
        ("wsrep_desync", "wsrep_desync is ON: the server may lag behind the cluster"),
    ):
        lab.exec(NODE, ["mariadb", "-e", f"SET GLOBAL {variable}=ON"])
        try:
            result = run_action(lab, "galera", "monitor", depth=10)
            assert result.rc == DEGRADED, result.err
            assert re.fullmatch(expected, exit_reason(result))
        finally:
            lab.exec(NODE, ["mariadb", "-e", f"SET GLOBAL {variable}=OFF"])
