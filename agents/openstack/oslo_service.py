"""What all services that read oslo.config files have in common, whether they answer HTTP or RPC.

The defaults of their parameters are those of Debian's packages. ``ApiService`` and ``RpcService`` both declare these,
besides the attributes of :class:`quorate.lib.ocf.declare.ServiceFacts`:

* ``default_unit``: The name of Debian's systemd unit, without the suffix.
* ``default_binary``: The program that the unit runs.
* ``default_file``: The file in ``/etc/default`` that the unit reads, if it is not named like the unit.
"""

# A probe loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.ocf.declare import Command
from quorate.lib.rc import ERR_ARGS, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import ActionContext
    from quorate.lib.ocf.params import Params
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

# Seconds for each step of a check of the database or a broker.
BACKEND_TIMEOUT = 3.0


def service_command(params: Params, argv: list[str]) -> Command:
    """Return the command that runs *argv* under the service's account."""
    return Command(argv, user=params.text("user"), log=params.text("log"), env={"HOME": "/"})


def binary_command(host: Host, params: Params, *options: str) -> Command:
    """Return the command that runs parameter ``binary`` with *options*, the configuration and the log file."""
    config = params.text("config")
    argv = [params.text("binary"), f"--config-file={config}", *options]
    if host.files.exists(f"{config}.d"):
        # Name CONFIG.d explicitly. Otherwise oslo.config would read that directory first, and the main file would
        # override it.
        argv.append(f"--config-dir={config}.d")
    return service_command(params, [*argv, f"--log-file={params.text('log')}"])


def validate_config(context: ActionContext, params: Params, *, is_passed: bool) -> None:
    """Raise OcfError if the configuration file is missing, or any account could take over the service through it.

    is_passed: The agent chooses the command. Otherwise the unit may read another file, so a start does not need it.
    ``validate-all`` also fails for a file that oslo.config cannot parse. A start leaves that verdict to the service.
    """
    from quorate.agents.openstack import oslo_config
    from quorate.lib.ocf.advice import ToleratedAtStart, advise_if_readable
    from quorate.lib.redact import find_secrets
    from quorate.lib.system.secret_file import OTHERS_WRITE, require_write_protected

    files = context.host.files
    if is_passed:
        params.require_files(files, "config")
    else:
        with ToleratedAtStart(context):
            params.require_files(files, "config")
    # Allow write access for the file's group, because Debian's neutron.conf is writable by the service's group.
    require_write_protected(context.host, params.text("config"), "config", OTHERS_WRITE)
    try:
        contents = {path: files.read(path) for path in oslo_config.paths(files, params.text("config"))}
    except OSError:
        return
    for path, content in contents.items():
        if context.action == "validate-all" and (cause := oslo_config.syntax_error(content)):
            raise OcfError(ERR_ARGS, f"{path} {cause}")
        options = oslo_config.parse(content.decode("utf-8", "replace"))
        if any(find_secrets(f"{name} = {value}") for (_, name), value in options.items()):
            advise_if_readable(context, path)


def known_secrets(host: Host, params: Params) -> list[str]:
    """Return the secrets in the configuration, also URL-decoded, or nothing if it cannot be read."""
    from urllib.parse import unquote

    from quorate.agents.openstack import oslo_config
    from quorate.lib.redact import find_secrets

    try:
        text = oslo_config.read(host.files, params.text("config"))
    except OSError:
        return []
    options = oslo_config.expand(oslo_config.parse(text))
    # A parser's error quotes the line as it is written, and any other message has the expanded value.
    lines = dict.fromkeys([*text.splitlines(), *(f"{name} = {value}" for (_, name), value in options.items())])
    secrets = [secret for line in lines if not line.lstrip().startswith("#") for _, secret in find_secrets(line)]
    return secrets + [unquote(secret) for secret in secrets]


def backend_problem(host: Host, params: Params, sections: tuple[str, ...], deadline: Deadline, *, deep: bool) -> str:
    """Describe the first problem with the databases that *sections* name, or return "" if there is none."""
    from quorate.agents.openstack.db_check import database_problem

    timeout = deadline.at_most(BACKEND_TIMEOUT)
    return database_problem(host, params.text("config"), sections, timeout, deep=deep)
