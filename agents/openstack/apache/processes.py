"""Find Apache's main process and mod_wsgi's daemon processes."""

from __future__ import annotations

from posixpath import basename, join, normpath

from quorate.lib.system import ownership

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection

    from quorate.lib.system.host import Host
    from quorate.lib.system.process import Process

# The compiled-in ServerRoot and configuration file, by program name.
DEFAULTS = {"apache2": ("/etc/apache2", "apache2.conf"), "httpd": ("/etc/httpd", "conf/httpd.conf")}


def default_config(binary: str) -> str:
    """Return the file that *binary* reads without ``-f``."""
    return _config_of([binary])


def main_processes(host: Host, binary: str, config: str) -> list[Process]:
    """Return the servers that root has started with file *config*, oldest first."""
    everything = ownership.all_processes(host)
    parents = {process.parent for process in everything}
    mains = []
    for process in sorted(everything, key=lambda candidate: candidate.start):
        # Skip processes without children, because they are commands such as 'apache2 -t' and not servers.
        if process.pid not in parents or not ownership.runs_as(host, process.pid, (0,)):
            continue
        argv = ownership.read_proc(host, process.pid, "cmdline").decode(errors="replace").split("\0")
        is_apache = basename(argv[0]) in (basename(binary), *DEFAULTS)
        if is_apache and _config_of(argv) == config and ownership.in_our_pid_namespace(host, process.pid):
            mains.append(process)
    return mains


def _config_of(argv: list[str]) -> str:
    options = dict(zip(argv, argv[1:], strict=False))  # noqa: RUF007 (the monitor does not import itertools)
    root, name = DEFAULTS.get(basename(argv[0]), DEFAULTS["apache2"])
    return normpath(join(options.get("-d", root), options.get("-f", name)))


def daemon_processes(host: Host, main: Process, all_groups: list[str], groups: Collection[str]) -> list[Process] | None:
    """Return the daemon processes of *groups*, or None if the running server does not have as many as *all_groups*.

    They may have the same name and account as Apache's workers. But each holds the listening socket of its own group,
    ``PREFIX.PID.GENERATION.NUMBER.sock``, and groups are numbered in the order of their definition.
    """
    held = ownership.open_files(host, main.pid)
    numbers = {}
    for fields in map(str.split, host.files.read("/proc/net/unix").decode(errors="replace").splitlines()):
        if len(fields) == 8 and f"socket:[{fields[6]}]" in held and fields[7].endswith(".sock"):
            number = fields[7].split(".")[-2]
            if number.isdecimal():
                numbers[f"socket:[{fields[6]}]"] = int(number)
    if len(numbers) != len(all_groups):
        return None
    wanted = [
        {socket}
        for group, socket in zip(all_groups, sorted(numbers, key=numbers.__getitem__), strict=False)
        if group in groups
    ]
    children = [process for process in ownership.all_processes(host) if process.parent == main.pid]
    return [child for child in children if numbers.keys() & ownership.open_files(host, child.pid) in wanted]
