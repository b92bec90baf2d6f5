"""The ``quorate`` command: translates options, calls the libraries, prints. No logic lives here."""

from __future__ import annotations

import sys

import click

import quorate
from quorate.cli.lazy import LazyGroup
from quorate.lib.errors import Problem, Unavailable

EXIT_CODES = """\b
Exit codes:
  0    done
  1    the input was good, but what was asked did not succeed
  2    bad input: an unknown option, key, value or file
  3    something the machine must have is missing or refuses
  130  interrupted
"""


COMMANDS = {name: f"{name}:{name}" for name in ("agent", "chaos", "ndb", "rabbitmq", "sentinel")}
COMMANDS |= {"cib": "cib.generate:cib", "lab": "lab.cluster:lab"}


@click.group(
    cls=LazyGroup, elsewhere=COMMANDS, context_settings={"help_option_names": ["-h", "--help"]}, epilog=EXIT_CODES
)
@click.version_option(quorate.__version__, prog_name="quorate")
def quorate_command() -> None:
    """Keep an OpenStack-style control plane up under Pacemaker, and prove it.

    \b
    Examples:
      quorate cib init > topology.yaml
      quorate cib generate topology.yaml -o cib.xml
      quorate lab up
    """


def main(argv: list[str] | None = None) -> None:
    """Entry point: run the command and turn a :class:`Problem` into one sentence and its exit code."""
    try:
        rc = quorate_command.main(args=argv, prog_name="quorate", standalone_mode=False)
    except click.ClickException as error:
        error.show()
        sys.exit(error.exit_code)
    except Problem as problem:
        click.echo(f"quorate: {problem}", err=True)
        sys.exit(problem.exit_code)
    except (KeyboardInterrupt, click.Abort):
        click.echo("quorate: interrupted", err=True)
        sys.exit(130)
    except BrokenPipeError:
        sys.stderr.close()
        sys.exit(1)
    except Exception as error:
        if not _of_the_engine(error):
            raise
        # An engine that ends or restarts under a command.
        click.echo(f"quorate: the Docker engine: {' '.join(str(error).split())}", err=True)
        sys.exit(Unavailable.exit_code)
    sys.exit(rc if isinstance(rc, int) else 0)


def _of_the_engine(error: Exception) -> bool:
    """Whether *error* is of docker's library, or of the one that it talks to the engine with.

    A command that did not import them has no such error.
    """
    for module, name in (("docker.errors", "DockerException"), ("requests.exceptions", "RequestException")):
        errors = sys.modules.get(module)
        if errors is not None and isinstance(error, getattr(errors, name)):
            return True
    return False
