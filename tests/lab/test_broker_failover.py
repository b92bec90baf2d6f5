"""A broker's return does not hold up Pacemaker."""

from __future__ import annotations

from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab


def test_pacemaker_recovers_other_resources_while_a_broker_boots_slowly(lab: Lab) -> None:
    def pid(node: str, program: str) -> str:
        return lab.exec(node, ["pgrep", "-xo", program], check=False).out

    def is_booting() -> bool:
        return not lab.exec("n2", ["test", "-e", "/run/quorate/rabbitmq.background-boot"], check=False).rc

    # A booting broker can copy this table, but its recovery of the bindings then waits for the lock.
    hold = "mnesia:read_lock_table(rabbit_semi_durable_route), timer:sleep(240000)"
    spawn = f"register(held, spawn(fun() -> mnesia:transaction(fun() -> {hold} end) end))."
    lab.exec("n1", ["rabbitmqctl", "eval", spawn])
    try:
        lab.exec("n2", ["pkill", "-KILL", "-x", "beam.smp"])
        lab.wait_for(lambda: ["no degraded monitor"] * ("restoring its queue" not in str(lab.health().failures)), 120)
        broker, cache = pid("n2", "beam.smp"), pid("n3", "memcached")
        lab.exec("n3", ["pkill", "-KILL", "-x", "memcached"])
        lab.wait_for(lambda: ["memcached was not recovered"] * (pid("n3", "memcached") in ("", cache)), 30)
        assert is_booting()
        assert "wait until it has joined" in lab.exec("n2", ["quorate-status", "--timeout", "30"], check=False).out
    finally:
        lab.exec("n1", ["rabbitmqctl", "eval", "exit(whereis(held), kill)."])
    lab.wait_for(lambda: ["no monitor has seen the broker serve"] * is_booting(), 90)
    assert pid("n2", "beam.smp") == broker
    lab.cleanup()
    health.wait_serving(lab)
