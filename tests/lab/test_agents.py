"""The agents with the real services, on a node of the running cluster.

Actions by hand happen in maintenance mode, so that Pacemaker does not take part.
"""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from xml.etree import ElementTree

import pytest

from quorate.agents.registry import AGENTS, BY_NAME
from quorate.lab.cluster.lab import Lab
from quorate.lib.rc import DEGRADED, ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, ERR_PERM, NOT_RUNNING, SUCCESS
from tests.support.lab.by_hand import NODE, act, fails_while_held, maintained, pass_the_tester, pid_of, reason
from tests.support.lab.queues import fill, mirrors
from tests.support.lab.release import needs_mirrors

pytestmark = pytest.mark.usefixtures("polling")

NAMES = tuple(agent.name for agent in AGENTS)
# Those that this lab can run: MySQL Cluster has a lab of its own.
INSTALLED = tuple(name for name in NAMES if not name.startswith("ndb-"))
# And those that it runs.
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
        assert "check_timeout" in result.out, argv
        assert "rror" not in result.err, argv


@pytest.mark.parametrize("name", NAMES)
def test_the_old_form_fits_the_document_type(shared_lab: Lab, name: str) -> None:
    shell = f"OCF_RA_VERSION_MINOR=0 /usr/lib/ocf/resource.d/quorate/{name} meta-data | xmllint --noout --valid -"
    result = shared_lab.exec(NODE, ["sh", "-c", f"cd /usr/share/resource-agents && {shell}"], check=False)
    assert (result.rc, result.err) == (0, "")


@pytest.mark.parametrize("name", INSTALLED)
@pytest.mark.core
def test_ocf_tester_passes(maintenance: Lab, name: str) -> None:
    pass_the_tester(maintenance, name)


def test_a_broker_whose_schedulers_are_blocked_has_failed(maintenance: Lab) -> None:
    """Its process is there, its port accepts, and no thread of it wants a processor: that is no busy broker."""
    block = "erts_debug:set_internal_state(available_internal_state, true), spawn(fun() -> timer:sleep(1000), "
    block += "erts_debug:set_internal_state(block, 10000) end)."
    maintenance.exec(NODE, ["rabbitmqctl", "-q", "eval", block], timeout=30)
    time.sleep(2)
    result = act(maintenance, "rabbitmq", "monitor")
    assert (result.rc, reason(result)) == (
        ERR_GENERIC,
        "127.0.0.1:5672 accepted the connection but did not answer within 5.0 s",
    )
    # Pacemaker, which looks next, would find a failure that it must not mend yet.
    until = time.monotonic() + 20
    while act(maintenance, "rabbitmq", "monitor").rc != SUCCESS:
        assert time.monotonic() < until, "the broker stays silent"


@pytest.mark.parametrize("name", SERVICES)
def test_a_stopped_process_is_a_failure(maintenance: Lab, name: str) -> None:
    fails_while_held(maintenance, name)


def test_stopped_workers_are_a_failure_too(maintenance: Lab) -> None:
    """The main process runs, the listening socket accepts, and nobody answers."""
    workers = maintenance.exec(NODE, ["pgrep", "-P", pid_of(maintenance, "keystone")]).out.split()
    assert workers
    maintenance.exec(NODE, ["kill", "-STOP", *workers])
    try:
        result = act(maintenance, "keystone", "monitor", given={"check_timeout": "2s"})
        assert result.rc == ERR_GENERIC
        assert "did not answer within 2.0 s" in reason(result)
    finally:
        maintenance.exec(NODE, ["kill", "-CONT", *workers])


def shown_degraded(lab: Lab, name: str) -> bool:
    """Whether crm_mon shows a monitor of *name* whose result was that; its words for it differ between releases."""
    shown = ElementTree.fromstring(lab.exec("n1", ["crm_mon", "-1", "--output-as", "xml"]).out)
    failures = [(one.get("op_key", ""), one.get("exitcode")) for one in shown.iter("failure")]
    return any(key.startswith(f"{name}_monitor_") and code == str(int(DEGRADED)) for key, code in failures)


@pytest.mark.parametrize("name", ["keystone", "nova-api"])
def test_without_its_database_an_api_is_degraded_and_left_alone(lab: Lab, name: str) -> None:
    """Pacemaker's own deep monitors see it as well, and restart nothing."""
    before = pid_of(lab, name)
    rule = ["OUTPUT", "-p", "tcp", "--dport", "3307", "-j", "REJECT", "--reject-with", "tcp-reset"]
    lab.exec(NODE, ["iptables", "-I", *rule])
    try:
        shallow = act(lab, name, "monitor", depth=0)
        deep = act(lab, name, "monitor", depth=10)
        assert shallow.rc == SUCCESS, shallow.err
        assert deep.rc == DEGRADED
        assert "The API responds, but the database" in reason(deep)
        for secret in lab.secrets.values():
            assert secret not in deep.err
        # Longer than the interval of the deep monitor (30 s) and its run.
        until = time.monotonic() + 45
        while time.monotonic() < until and not shown_degraded(lab, name):
            time.sleep(2)
        assert shown_degraded(lab, name)
        assert pid_of(lab, name) == before
    finally:
        lab.exec(NODE, ["iptables", "-D", *rule])
        lab.exec("n1", ["crm_resource", "--cleanup"], timeout=60, check=False)
    assert act(lab, name, "monitor", depth=10).rc == SUCCESS


@pytest.mark.core
def test_bad_input_is_one_sentence_and_changes_nothing(shared_lab: Lab) -> None:
    lab = shared_lab
    for name, given, rc, words in (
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
        result = act(lab, name, "validate-all", given=given)
        assert (result.rc, reason(result)) == (rc, words)
        assert result.out == ""


@needs_mirrors
def test_a_mirror_that_the_broker_forgot_gets_the_messages(lab: Lab) -> None:
    """The deep monitor has a queue synchronised whose new mirror the broker has left without them."""
    queue = "forgotten"
    fill(lab, "n1", queue, 100)
    # Until some time after the mirror is back, whoever synchronises is told to stop.
    forget = f"""
        Name = rabbit_misc:r(<<"/">>, queue, <<"{queue}">>),
        Forget = fun Next(0) -> ok; Next(Left) ->
            {{ok, Q}} = rabbit_amqqueue:lookup(Name),
            catch rabbit_amqqueue:cancel_sync_mirrors(amqqueue:get_pid(Q)),
            timer:sleep(1),
            Next(case amqqueue:get_slave_pids(Q) of [_, _] -> Left - 1; _ -> Left end)
        end,
        Forget(1000)."""
    # The messages take a few milliseconds, and who is to be in time for them may be late: then the broker has not
    # forgotten anything yet, and is asked to again.
    with maintained(lab):
        for _ in range(8):
            lab.exec(NODE, ["rabbitmqctl", "stop_app"], timeout=60)
            with ThreadPoolExecutor(1) as pool:
                forgetting = pool.submit(lab.exec, "n1", ["rabbitmqctl", "eval", forget], timeout=120)
                lab.exec(NODE, ["rabbitmqctl", "start_app"], timeout=60)
                forgetting.result()
            if mirrors(lab, "n1", queue) == (2, 1):
                break
        else:
            pytest.fail("nothing was forgotten, so nothing is shown")
        act(lab, "rabbitmq", "monitor", depth=20)
        assert mirrors(lab, "n1", queue) == (2, 1), "a monitor repairs nothing in maintenance mode"
    assert act(lab, "rabbitmq", "monitor", depth=20).rc == SUCCESS
    assert mirrors(lab, "n1", queue) == (2, 2)


def test_credentials_that_everybody_can_read_are_refused(shared_lab: Lab) -> None:
    path = "/etc/keystone/keystone.conf"
    shared_lab.exec(NODE, ["chmod", "0644", path])
    try:
        result = act(shared_lab, "keystone", "validate-all")
        assert result.rc == ERR_PERM
        assert f"{path} holds credentials but its mode is 0644" in reason(result)
    finally:
        shared_lab.exec(NODE, ["chmod", "0640", path])
    assert act(shared_lab, "keystone", "validate-all").rc == SUCCESS


@pytest.mark.core
def test_a_node_without_the_service_answers_a_probe_and_a_stop(shared_lab: Lab) -> None:
    """As on a node that was never meant to run it: no program, no configuration, no such instance."""
    env = {"OCF_ROOT": "/usr/lib/ocf", "OCF_RESOURCE_INSTANCE": "elsewhere", "OCF_RESKEY_CRM_meta_interval": "0"}
    missing = {"OCF_RESKEY_binary": "/none", "OCF_RESKEY_config": "/none", "OCF_RESKEY_check_timeout": "soon"}
    for name in NAMES:
        for action, rc in (("monitor", NOT_RUNNING), ("stop", SUCCESS)):
            agent = f"/usr/lib/ocf/resource.d/quorate/{name}"
            result = shared_lab.exec(NODE, [agent, action], env={**env, **missing}, check=False)
            assert (result.rc, result.err) == (rc, ""), (name, action)


@pytest.mark.core
def test_no_secret_in_a_process_list_a_log_or_the_cib(lab: Lab) -> None:
    secrets = [secret for secret in lab.secrets.values() if len(secret) > 8]
    assert secrets
    look = (
        "cat /proc/[0-9]*/cmdline | tr '\\0' ' '; cat /var/log/pacemaker/pacemaker.log /var/log/quorate/* 2>/dev/null"
    )
    for node in lab.nodes:
        seen = lab.exec(node, ["sh", "-c", look], timeout=60, check=False).out
        assert "uwsgi" in seen
        assert not [secret for secret in secrets if secret in seen], node
    cib = lab.exec(NODE, ["cibadmin", "--query"]).out
    assert not [secret for secret in secrets if secret in cib]


def test_a_galera_server_that_serves_says_what_it_lacks(maintenance: Lab) -> None:
    assert act(maintenance, "galera", "monitor", depth=10).rc == SUCCESS
    for variable, expected in (
        ("read_only", "read_only is ON: the server rejects writes"),
        ("wsrep_desync", "wsrep_desync is ON: the server may lag behind the cluster"),
    ):
        maintenance.exec(NODE, ["mariadb", "-e", f"SET GLOBAL {variable}=ON"])
        try:
            result = act(maintenance, "galera", "monitor", depth=10)
            assert (result.rc, reason(result)) == (DEGRADED, expected)
        finally:
            maintenance.exec(NODE, ["mariadb", "-e", f"SET GLOBAL {variable}=OFF"])
