"""``quorate rabbitmq``: one-off administration of a RabbitMQ cluster."""

from __future__ import annotations

import json
import shlex

import click

from quorate.admin.rabbitmq import oslo
from quorate.admin.rabbitmq.collect import read_broker
from quorate.admin.rabbitmq.ctl import Ctl, Run, local
from quorate.admin.rabbitmq.forget_command import forget_member
from quorate.admin.rabbitmq.plan import STRATEGIES, plan
from quorate.admin.rabbitmq.render import render
from quorate.lab.cluster.broker_adapter import command_runner
from quorate.lab.cluster.lab import open_lab
from quorate.lab.docker import engine
from quorate.lib.errors import Problem

LAB = click.option("--lab", "lab_name", metavar="NAME", help="Use the brokers of lab NAME.")
VIA = click.option(
    "--via", metavar="COMMAND", help="Prefix each command with COMMAND, such as 'ssh n1' or 'docker exec rabbitmq'."
)


@click.group()
def rabbitmq() -> None:
    """Plan a migration to quorum queues, or remove a RabbitMQ member.

    \b
    Examples:
      quorate rabbitmq migrate-plan --via 'ssh root@controller1'
      quorate rabbitmq forget n3
    """


@rabbitmq.command("migrate-plan")
@LAB
@VIA
@click.option("--node", metavar="NODE", help="Host or Erlang name of the broker to query.  [default: the local broker]")
@click.option(
    "--strategy", type=click.Choice(list(STRATEGIES)), default="stop", show_default=True, help="Migration strategy."
)
@click.option(
    "--oslo",
    "version",
    default=oslo.NEWEST,
    show_default=True,
    metavar="VERSION",
    help="The oslo.messaging version that the services use.",
)
@click.option("--streams/--no-streams", default=True, show_default=True, help="Use streams for fanout queues.")
@click.option("--json", "as_json", is_flag=True, help="Print the plan as JSON.")
def migrate_plan(
    lab_name: str | None,
    via: str | None,
    node: str | None,
    strategy: str,
    version: str,
    streams: bool,
    as_json: bool,
) -> int:
    """Print the steps to migrate a live cluster from mirrored to quorum queues. Changes nothing.

    The `stop` strategy stops all OpenStack services once. The `new-vhost` strategy moves one project at a time to a
    new virtual host, so each project is down only while it restarts.

    \b
    Examples:
      quorate rabbitmq migrate-plan
      quorate rabbitmq migrate-plan --via 'ssh root@controller1' --strategy new-vhost --oslo 14.9
      quorate rabbitmq migrate-plan --lab quorate --json

    \b
    Exit codes: 0 ready to migrate, or nothing to migrate; 1 blocking findings;
    2 invalid input; 3 rabbitmqctl not found.
    """
    oslo.parse_version(version)
    run, erlang_name = _connect(lab_name, via, node)
    migration = plan(read_broker(Ctl(run, erlang_name)), strategy, version, streams=streams)
    click.echo(json.dumps(migration.as_json(), indent=2) if as_json else render(migration), nl=as_json)
    return 1 if migration.blocked else 0


@rabbitmq.command()
@LAB
@VIA
@click.option("--yes", is_flag=True, help="Remove the member. The default is a dry run.")
@click.argument("node")
def forget(lab_name: str | None, via: str | None, yes: bool, node: str) -> int:
    """Permanently remove NODE from the RabbitMQ cluster, if no data would be lost.

    Both RabbitMQ and Pacemaker must report its broker as down, a majority of the other members must be running, and
    no queue may lose its only replica or its majority. The node package has this as quorate-rabbitmq-forget.

    \b
    Examples:
      quorate rabbitmq forget n3
      quorate rabbitmq forget n3 --yes
      quorate rabbitmq forget rabbit@n3 --via 'ssh root@n1' --yes

    \b
    Exit codes: 0 removed, or safe to remove; 1 refused; 2 invalid input; 3 rabbitmqctl or crm_mon not found.
    """
    run, _ = _connect(lab_name, via, None, without=node.rpartition("@")[2])
    click.echo(forget_member(run, node, dry_run=not yes))
    return 0


def _connect(lab_name: str | None, via: str | None, node: str | None, without: str = "") -> tuple[Run, str]:
    """Return a command runner for the broker's host, and the Erlang node name to query (empty for the default)."""
    if lab_name is None:
        return local(_split_via(via)), "" if not node else node if "@" in node else f"rabbit@{node}"
    if via is not None:
        raise Problem("--via and --lab are mutually exclusive")
    return command_runner(open_lab(lab_name, engine.connect()), node or "", without=without), ""


def _split_via(via: str | None) -> list[str]:
    try:
        return shlex.split(via or "")
    except ValueError as error:
        raise Problem(f"--via {via}: {error}") from None
