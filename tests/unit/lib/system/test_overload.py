"""A timeout is explained by the service's own threads."""

from __future__ import annotations

import pytest

from quorate.lib.system.overload import OVERLOAD_TIMEOUT, explain_timeout, is_idle
from quorate.lib.system.process import Process
from tests.support.fake_host import FakeHost

THREAD = "/proc/50/task/51"
SERVICE = [Process(50, "mariadbd", "S", parent=1, session=50, start=1)]


def machine(state: str) -> FakeHost:
    """Return a host with a high load average, on which the service's only thread stays in *state*."""
    host = FakeHost()
    host.files.put("/proc/loadavg", "9000 9000 9000 1/9000 1")
    host.files.put(f"{THREAD}/schedstat", "1000 1000 1\n")
    host.files.put(f"{THREAD}/stat", f"51 (a) D (b) {state} 1")
    host.files.links[f"{THREAD}/cwd"] = "/var/lib/mysql"
    return host


def explain(host: FakeHost, *, age: float = 0) -> tuple[str, bool]:
    return explain_timeout(host, SERVICE, host.clock.time() - age)


def test_hung_disk_is_named_and_not_tolerated_even_on_a_saturated_host() -> None:
    host = machine("D")
    host.files.put("/proc/pressure/cpu", "some avg10=99.00 avg60=0.00")
    assert explain(host) == ("Hung disk (a thread is in state D, with working directory /var/lib/mysql)", False)
    host.files.put(f"{THREAD}/syscall", "74 0x1a 0x0 0x0 0x0 0x0 0x0 0x7ffc 0x7f12\n")
    host.files.links[f"{THREAD}/fd/26"] = "/srv/ib_logfile0"
    assert explain(host) == ("Hung disk (a thread is in state D on /srv/ib_logfile0)", False)


def test_disk_that_finishes_a_request_is_only_slow() -> None:
    host = machine("D")
    host.clock.at(2, lambda: host.files.put(f"{THREAD}/schedstat", "2000 1000 2\n"))
    assert explain(host) == ("Overloaded (its disk is slow, but answers)", True)


@pytest.mark.parametrize(
    ("path", "text", "saturated"),
    [
        ("/proc/pressure/cpu", "some avg10=95.10 avg60=3.00\nfull avg10=0.00", True),
        ("/proc/pressure/cpu", "some avg10=20.00 avg60=99.00\nfull avg10=0.00", False),
        ("/proc/stat", "procs_running 9000\nprocs_blocked 0\n", True),
        ("/proc/stat", "procs_running 1\nprocs_blocked 9000\n", False),
    ],
)
def test_idle_service_is_exempt_only_on_a_saturated_host(path: str, text: str, saturated: bool) -> None:
    host = machine("S")
    host.files.put(path, text)
    assert explain(host)[1] == saturated
    assert is_idle(host, SERVICE) != saturated
    assert explain(host, age=OVERLOAD_TIMEOUT) == ("", False)
