"""``quorate rabbitmq``: one-off administration of a RabbitMQ cluster."""

from __future__ import annotations

import click

from quorate.admin.node.rabbitmq.forget_command import forget_member
from quorate.cli.access import Access, cluster_options


@click.group()
def rabbitmq() -> None:
    """Administer a RabbitMQ cluster.

    \b
    Example:
      quorate rabbitmq forget n3 --host root@n1
    """


@rabbitmq.command()
@cluster_options
@click.option("--yes", is_flag=True, help="Remove the member. The default is a dry run.")
@click.argument("node")
def forget(access: Access, yes: bool, node: str) -> int:
    """Permanently remove NODE from the RabbitMQ cluster, if no data would be lost.

    Both RabbitMQ and Pacemaker must report its broker as down, a majority of the other members must be running, and
    no queue may lose its only replica or its majority. The node package has this as quorate-rabbitmq-forget.

    \b
    Examples:
      quorate rabbitmq forget n3
      quorate rabbitmq forget n3 --yes
      quorate rabbitmq forget rabbit@n3 --host root@n1 --yes

    \b
    Exit codes: 0 removed, or safe to remove; 1 refused; 2 invalid input; 3 no broker answers, or a program is missing.
    """
    click.echo(forget_member(access.remote(), node, dry_run=not yes))
    return 0
