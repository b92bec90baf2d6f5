"""Run the AMQP scale test on the lab: for each kind of clients, one trial for each fault."""

from __future__ import annotations

import ssl
from contextlib import AbstractContextManager, nullcontext

from quorate.admin.workstation.progress import Progress
from quorate.lab.docker.lab import Lab
from quorate.lab.services import tls_context
from quorate.lib.errors import Problem
from tests.bench.amqp_scale import brokers, proxy
from tests.bench.amqp_scale.connection import Login
from tests.bench.amqp_scale.fleet import raise_open_file_limit
from tests.bench.amqp_scale.report import Report, Series
from tests.bench.amqp_scale.series import SeriesRunner
from tests.bench.amqp_scale.service import POOL_SIZE
from tests.bench.amqp_scale.settings import Clients, Settings


def measure(lab: Lab, settings: Settings, progress: Progress) -> Report:
    """Run the trials on a healthy lab. Each kind of clients gets new queues, in a temporary vhost.

    Raises Problem if the test cannot begin. Any later error, and Ctrl-C, ends the test and makes its result unknown.
    """
    connections = 4 * settings.hypervisors + (3 + POOL_SIZE) * settings.conductors
    raise_open_file_limit(connections)
    report = Report(settings, brokers.oldest_version(brokers.control(lab).mapping("cluster_status")), bool(lab.ca_file))
    for clients in settings.clients:
        conductors = brokers.client_settings(lab, settings, clients, for_conductors=True)
        series = Series(clients, brokers.client_settings(lab, settings, clients), conductors)
        report.series.append(series)
        try:
            _run_series(lab, settings, series, connections, progress)
        except Problem as error:
            if len(report.series) == 1:
                raise
            series.unknown.append(str(error))
        except KeyboardInterrupt:
            series.unknown.append("the run was interrupted")
        if series.unknown:
            break
    return report


def _run_series(lab: Lab, settings: Settings, series: Series, connections: int, progress: Progress) -> None:
    with progress.step(f"creating the vhost {brokers.VHOST}"):
        brokers.await_recovery(lab, settings.recovery_timeout)
        brokers.create_vhost(lab)
    try:
        with _proxies(lab, settings, series.clients, connections) as proxies:
            addresses = {node: lab.address(node) for node in lab.nodes}
            login = Login(addresses, *lab.amqp_login(), brokers.VHOST, brokers.port(lab), proxies, _tls(lab))
            SeriesRunner(lab, settings, login, series, progress).run()
    finally:
        try:
            with progress.step("deleting the vhost"):
                brokers.delete_vhost(lab)
        except Problem as error:
            progress.note(f"The clean-up is incomplete: {error}")


def _tls(lab: Lab) -> ssl.SSLContext | None:
    if not lab.ca_file:
        return None
    context = tls_context(lab.ca_file)
    # The brokers' certificates do not have the address of the container with the proxies.
    context.check_hostname = False
    return context


def _proxies(
    lab: Lab, settings: Settings, clients: Clients, connections: int
) -> AbstractContextManager[proxy.Proxies | None]:
    if clients == Clients.STOCK:
        return nullcontext()
    hosts = [*settings.controllers, *(f"hv{number}" for number in range(settings.hypervisors))]
    rendered = brokers.rendered_proxy(lab)
    broker = lab.address(lab.nodes[0])
    return proxy.running(brokers.python_command(lab), rendered, broker, hosts, connections)
