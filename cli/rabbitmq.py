"""``quorate rabbitmq``: what an operator does to a RabbitMQ cluster once in its life."""

from __future__ import annotations

import json
import shlex

import click

from quorate.lab.cluster.broker_adapter import command_runner
from quorate.lab.cluster.lab import open_lab
from quorate.lab.docker import engine
from quorate.lib.admin.rabbitmq import forget as forgetting
from quorate.lib.admin.rabbitmq import oslo
from quorate.lib.admin.rabbitmq.collect import read_broker
from quorate.lib.admin.rabbitmq.ctl import Ctl, Run, local
from quorate.lib.admin.rabbitmq.plan import STRATEGIES, plan
from quorate.lib.admin.rabbitmq.render import render
from quorate.lib.errors import Failed, Problem

LAB = click.option("--lab", "lab_name", metavar="NAME", help="Ask the brokers of this lab.")
VIA = click.option("--via", metavar="COMMAND", help="Run commands behind this one: 'ssh n1', 'docker exec rabbitmq'.")


@click.group()
def rabbitmq() -> None:
    """RabbitMQ: plan the way from mirrored to quorum queues, and forget a member for good.

    \b
    Examples:
      quorate rabbitmq migrate-plan --via 'ssh root@controller1'
      quorate rabbitmq forget n3
    """


@rabbitmq.command("migrate-plan")
@LAB
@VIA
@click.option("--node", metavar="NODE", help="Ask this broker, by its node's name.  [default: this machine's own]")
@click.option("--strategy", type=click.Choice(list(STRATEGIES)), default="stop", show_default=True)
@click.option(
    "--oslo", "version", default=oslo.NEWEST, show_default=True, metavar="VERSION", help="The services' oslo.messaging."
)
@click.option("--streams/--no-streams", default=True, show_default=True, help="Fanouts as one stream each.")
@click.option("--json", "as_json", is_flag=True, help="As JSON, for a program.")
def migrate_plan(
    lab_name: str | None,
    via: str | None,
    node: str | None,
    strategy: str,
    version: str,
    streams: bool,
    as_json: bool,
) -> int:
    """Read a live cluster, change nothing, and print the steps from mirrored to quorum queues.

    With the strategy `stop` everything is stopped once. With `new-vhost` project after project moves to a new vhost,
    and each is interrupted only by its own restart.

    \b
    Examples:
      quorate rabbitmq migrate-plan
      quorate rabbitmq migrate-plan --via 'ssh root@controller1' --strategy new-vhost --oslo 14.9
      quorate rabbitmq migrate-plan --lab quorate --json

    \b
    Exit codes: 0 the plan can be begun, or there is nothing to move; 1 something blocks it;
    2 bad input; 3 there is no rabbitmqctl.
    """
    oslo.parse_version(version)
    run, erlang = _door(lab_name, via, node)
    made = plan(read_broker(Ctl(run, erlang)), strategy, version, streams=streams)
    click.echo(json.dumps(made.as_json(), indent=2) if as_json else render(made), nl=as_json)
    return 1 if made.blocked else 0


@rabbitmq.command()
@LAB
@VIA
@click.option("--yes", is_flag=True, help="Do it. Without it, only say what would be done.")
@click.argument("node")
def forget(lab_name: str | None, via: str | None, yes: bool, node: str) -> int:
    """Remove NODE from the RabbitMQ cluster for good, when that loses nothing.

    It must be down in RabbitMQ's eyes and in Pacemaker's, most of the other members must run, and no queue may have
    its only copy or its majority there. Otherwise it is refused, with the reason.

    \b
    Examples:
      quorate rabbitmq forget n3
      quorate rabbitmq forget n3 --yes
      quorate rabbitmq forget rabbit@n3 --via 'ssh root@n1' --yes

    \b
    Exit codes: 0 done, or it could be; 1 refused; 2 bad input; 3 rabbitmqctl or crm_mon is missing.
    """
    run, _ = _door(lab_name, via, None, without=node.rpartition("@")[2])
    decision = forgetting.look(run, node)
    if decision.refusal:
        raise Failed(f"{decision.member} is not forgotten: {decision.refusal}")
    if not yes:
        click.echo(f"would run: {decision.command}")
        click.echo(f"{len(decision.shrinks)} queues lose the member; --yes does it")
        return 0
    forgetting.carry_out(run, decision)
    click.echo(f"{decision.member} is forgotten; {len(decision.shrinks)} queues had a member there")
    if decision.rejoins:
        click.echo("should it come back, the agent moves its data directory aside, and it joins as a new member")
    else:
        click.echo(f"before it may come back: move its data directory aside, or it insists on being a member ({node})")
    return 0


def _door(lab_name: str | None, via: str | None, node: str | None, without: str = "") -> tuple[Run, str]:
    """How the broker is reached, and its Erlang name when it is not the machine's own."""
    if lab_name is None:
        return local(_words(via)), "" if not node else node if "@" in node else f"rabbit@{node}"
    if via is not None:
        raise Problem("--via and --lab exclude each other: a lab's brokers are asked in their containers")
    return command_runner(open_lab(lab_name, engine.connect()), node or "", without=without), ""


def _words(via: str | None) -> list[str]:
    try:
        return shlex.split(via or "")
    except ValueError as error:
        raise Problem(f"--via {via}: {error}") from None
