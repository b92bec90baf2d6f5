"""``quorate agent``: package and describe the resource agents, and run their actions manually."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import click

from quorate import __version__
from quorate.admin.installer import deb
from quorate.agents.registry import AGENTS, BY_NAME
from quorate.lib.errors import Problem
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.dispatch import call
from quorate.lib.ocf.metadata import render
from quorate.lib.ocf.params import Params
from quorate.lib.rc import DEGRADED, NOT_RUNNING, SUCCESS, OcfError
from quorate.lib.system.host import RealHost
from quorate.lib.table import aligned

DIRECTORY = click.Path(file_okay=False, resolve_path=True, path_type=Path)
_COLOURS = {SUCCESS: "green", NOT_RUNNING: "yellow", DEGRADED: "yellow"}


@click.group()
def agent() -> None:
    """Package, list and describe the OCF resource agents, or run an action manually.

    \b
    Examples:
      quorate agent list
      quorate agent show rabbitmq
      quorate agent run keystone monitor --port 5000 --depth 10
    """


@agent.command()
@click.option("-o", "--output", type=DIRECTORY, default=".", help="Where to write it.  [default: current directory]")
def package(output: Path) -> None:
    """Build the Debian package quorate-agents, as `make deb` does, and print its path. Needs debhelper.

    \b
    Examples:
      quorate agent package -o dist/
    """
    click.echo(deb.build_into(output))


def _find(name: str) -> type[Agent]:
    if name not in BY_NAME:
        raise Problem(f"there is no agent '{name}': the agents are {', '.join(BY_NAME)}")
    return BY_NAME[name]


def _complete_name(_context: click.Context, _parameter: click.Parameter, incomplete: str) -> list[str]:
    return [name for name in BY_NAME if name.startswith(incomplete)]


@agent.command("list")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def list_agents(as_json: bool) -> None:
    """List the available agents."""
    if as_json:
        click.echo(json.dumps([{"name": a.name, "shortdesc": a.shortdesc} for a in AGENTS], indent=2))
        return
    for line in aligned([(f"ocf:quorate:{each.name}", each.shortdesc) for each in AGENTS]):
        click.echo(line)


@agent.command()
@click.argument("name", shell_complete=_complete_name)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@click.option("--xml", type=click.Choice(["1.1", "1.0"]), help="Print the metadata XML for this OCF API version.")
def show(name: str, as_json: bool, xml: str | None) -> None:
    """Show an agent's parameters and actions.

    \b
    Examples:
      quorate agent show galera
      quorate agent show galera --xml 1.1
    """
    agent_class = _find(name)
    if xml:
        click.echo(render(agent_class, __version__, xml), nl=False)
    elif as_json:
        click.echo(json.dumps(_as_data(agent_class), indent=2))
    else:
        click.echo(
            f"ocf:quorate:{agent_class.name}: {agent_class.shortdesc}\n\n"
            f"{agent_class.longdesc}\n\nParameters (* required):"
        )
        for parameter in agent_class.parameters:
            star = "*" if parameter.required else " "
            default = f" [{parameter.default}]" if parameter.default else ""
            click.echo(f" {star}{parameter.name} ({parameter.type}){default}\n      {parameter.longdesc}")
        click.echo("\nActions:")
        for action in agent_class.actions:
            every = f", every {action.interval} s, check level {action.depth}" if action.interval else ""
            click.echo(f"  {action.name}: timeout at least {action.timeout} s{every}")


def _as_data(agent_class: type[Agent]) -> dict[str, Any]:
    return {
        "name": agent_class.name,
        "shortdesc": agent_class.shortdesc,
        "longdesc": agent_class.longdesc,
        "parameters": [
            {key: getattr(parameter, key) for key in ("name", "type", "default", "required", "reloadable", "longdesc")}
            for parameter in agent_class.parameters
        ],
        "actions": [
            {key: getattr(action, key) for key in ("name", "timeout", "interval", "depth")}
            for action in agent_class.actions
        ],
    }


def _parse_parameters(agent_class: type[Agent], args: tuple[str, ...]) -> dict[str, str]:
    """Parse ``--port 5000`` or ``--port=5000`` to ``{"port": "5000"}``. Dashes and underscores are equivalent."""
    known = {parameter.name.replace("_", "-"): parameter.name for parameter in agent_class.parameters}
    parser = click.Command(
        agent_class.name,
        params=[click.Option([f"--{flag}", name]) for flag, name in known.items()],
        add_help_option=False,
    )
    try:
        parsed = parser.make_context(
            agent_class.name,
            list(args),
            ignore_unknown_options=True,
            allow_extra_args=True,
            token_normalize_func=lambda flag: flag.replace("_", "-"),
        )
    except click.BadOptionUsage as error:
        raise Problem(f"parameter {error.option_name} needs a value") from None
    if parsed.args:
        choices = ", ".join(sorted(known))
        raise Problem(f"agent {agent_class.name} has no parameter '{parsed.args[0]}': choose from {choices}")
    return {name: value for name, value in parsed.params.items() if value is not None}


@agent.command(
    context_settings={"ignore_unknown_options": True, "allow_extra_args": False},
    epilog="\b\nExit code: the action's own OCF code (0 success, 7 not running, 190 degraded ...).",
)
@click.argument("name", shell_complete=_complete_name)
@click.argument("action")
@click.option("--instance", help="Resource id.  [default: the agent's name]")
@click.option("--depth", type=click.IntRange(0), help="Check level of a monitor (OCF_CHECK_LEVEL).")
@click.option("--timeout", type=click.IntRange(1), metavar="SECONDS", help="The action's timeout.")
@click.option("--probe", is_flag=True, help="Run the monitor as a probe (interval 0).")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@click.argument("flags", nargs=-1, type=click.UNPROCESSED)
def run(
    *,
    name: str,
    action: str,
    instance: str | None,
    depth: int | None,
    timeout: int | None,
    probe: bool,
    as_json: bool,
    flags: tuple[str, ...],
) -> int:
    """Run ACTION of agent NAME on this host and print the OCF return code and exit reason.

    Pass resource parameters as --PARAMETER VALUE.

    \b
    Examples:
      quorate agent run keystone monitor
      quorate agent run keystone validate-all --port 5000 --config /etc/keystone/keystone.conf
      quorate agent run galera stop --timeout 60
    """
    agent_class = _find(name)
    actions = sorted({declared.name for declared in agent_class.actions} - {"meta-data"})
    if action not in actions:
        raise Problem(f"agent {name} has no action '{action}': choose from {', '.join(actions)}")
    # Ignore inherited OCF variables, so that only the command line sets parameters.
    environ = {key: value for key, value in os.environ.items() if not key.startswith("OCF_")}
    given = _parse_parameters(agent_class, flags)
    environ.update({f"OCF_RESKEY_{key}": value for key, value in given.items()})
    environ["OCF_RESOURCE_INSTANCE"] = instance or name
    environ["OCF_RESKEY_CRM_meta_interval"] = "0" if probe else "10000"
    if timeout:
        environ["OCF_RESKEY_CRM_meta_timeout"] = str(timeout * 1000)
    if depth is not None:
        environ["OCF_CHECK_LEVEL"] = str(depth)
    try:
        # Reject invalid reloadable parameters too, which the action would replace with their defaults.
        Params(agent_class.parameters, given, lenient=probe or action in ("stop", "notify"))
        rc, reason = call(agent_class, action, environ, RealHost())
    except OcfError as error:
        rc = error.rc
        reason = error.reason
    if as_json:
        click.echo(json.dumps({"agent": name, "action": action, "rc": int(rc), "name": rc.name, "reason": reason}))
    else:
        colour = _COLOURS.get(rc, "red")
        click.secho(f"{rc.name} ({int(rc)})" + (f": {reason}" if reason else ""), fg=colour)
    return int(rc)
