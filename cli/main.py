"""The entry point of the ``quorate`` command and its error handling."""

from __future__ import annotations

import os
import sys

import click

import quorate
from quorate.cli.lazy import LazyCommand, LazyGroup
from quorate.lib.errors import Problem, Unavailable, with_notes

SBIN = "/usr/sbin"
"""Where Debian installs Pacemaker's tools. It is not in the PATH of an ordinary user."""

EXIT_CODES = """\b
Exit codes:
  0    success
  1    the operation or check failed
  2    invalid option, key, value or file
  3    a required program, service or permission is unavailable
  4    see the command's help; for cib prove, doctor and ndb, the verdict is unknown
  130  interrupted
"""


COMMANDS = {
    "agent": LazyCommand(
        "agent:agent", "Package, list and describe the OCF resource agents, or run an action manually."
    ),
    "backup": LazyCommand(
        "deploy:backup", "Write all databases and the site's secrets to the new file ARCHIVE, while the cluster serves."
    ),
    "chaos": LazyCommand(
        "chaos:chaos",
        "Inject faults into the lab or your own cluster under client load, and report availability and data loss.",
    ),
    "cib": LazyCommand("cib.group:cib", "Generate, check and apply the cluster configuration (CIB)."),
    "collect": LazyCommand(
        "collect:collect",
        "Collect the logs, the CIB and the state of each named node for a bug report, with secrets redacted.",
    ),
    "config": LazyCommand("config:config", "Generate the nodes' configuration files."),
    "deploy": LazyCommand("deploy:deploy", "Bring the machines in the file TOPOLOGY to the state that it describes."),
    "doctor": LazyCommand("doctor:doctor", "Check nodes for configuration faults, and print the fix for each."),
    "lab": LazyCommand("lab.cluster:lab", "Run a real cluster in Docker: three nodes, real services, real fencing."),
    "ndb": LazyCommand("ndb:ndb", "Build MySQL Cluster (NDB), and prepare databases for it."),
    "online": LazyCommand("deploy:online", "End the standby of NODES, and wait until their services are ready."),
    "rabbitmq": LazyCommand("rabbitmq:rabbitmq", "Administer a RabbitMQ cluster."),
    "restart": LazyCommand("deploy:restart", "Restart SERVICES, or reboot the machines, one node at a time."),
    "restore": LazyCommand(
        "deploy:restore", "Replace all databases by those in ARCHIVE, which `quorate backup` has written."
    ),
    "rotate": LazyCommand(
        "deploy:rotate",
        "Replace Fernet keys, passwords, the nodes' certificates or the metadata secret, while the cluster serves.",
    ),
    "standby": LazyCommand("deploy:standby", "Take NODE out of service, after its requests have ended."),
    "status": LazyCommand(
        "status:status",
        "Show whether APIs, SQL and RPC work, and one cause and next step for each sick node.",
    ),
}


@click.group(
    cls=LazyGroup, lazy_commands=COMMANDS, context_settings={"help_option_names": ["-h", "--help"]}, epilog=EXIT_CODES
)
@click.version_option(quorate.__version__, prog_name="quorate")
def quorate_command() -> None:
    """Run an OpenStack control plane active/active under Pacemaker, and verify it by fault injection.

    \b
    Examples:
      quorate cib init > topology.yaml
      quorate deploy topology.yaml
      quorate lab up
    """


@quorate_command.result_callback()
def _exit_with(code: int | None) -> int | None:
    """Exit with the *code* that a command returns.

    click would discard the code for callers other than :func:`run`, such as tests.
    """
    if code:
        raise click.exceptions.Exit(code)
    return code


def main(argv: list[str] | None = None) -> None:
    """Run ``quorate`` with *argv*, by default the process's arguments, and exit."""
    if os.name != "posix":
        click.echo("quorate: this command needs Linux or another Unix; on Windows, use Debian in WSL", err=True)
        sys.exit(Unavailable.exit_code)
    if SBIN not in os.get_exec_path():
        os.environ["PATH"] = os.pathsep.join([*os.get_exec_path(), SBIN])
    run(quorate_command, "quorate", argv)


def run(command: click.Command, name: str, argv: list[str] | None = None) -> None:
    """Run *command* and exit. A :class:`Problem` is printed without a traceback and sets the exit code."""
    try:
        rc = command.main(args=argv, prog_name=name, standalone_mode=False)
    except click.ClickException as error:
        error.show()
        sys.exit(error.exit_code)
    except Problem as problem:
        click.echo(f"quorate: {with_notes(problem)}", err=True)
        sys.exit(problem.exit_code)
    except (KeyboardInterrupt, click.Abort):
        click.echo("quorate: interrupted", err=True)
        sys.exit(130)
    except BrokenPipeError:
        sys.stderr.close()
        sys.exit(1)
    except Exception as error:
        if not _is_docker_error(error):
            raise
        # For example, Docker was stopped or restarted during the command.
        click.echo(f"quorate: Docker request failed: {' '.join(str(error).split())}", err=True)
        sys.exit(Unavailable.exit_code)
    sys.exit(rc if isinstance(rc, int) else 0)


def _is_docker_error(error: Exception) -> bool:
    """Return whether *error* comes from the Docker SDK or its HTTP library, without importing either."""
    for module, name in (("docker.errors", "DockerException"), ("requests.exceptions", "RequestException")):
        errors = sys.modules.get(module)
        if errors is not None and isinstance(error, getattr(errors, name)):
            return True
    return False
