"""The framework for OCF resource agents: declarations, parameters, action dispatch, daemon management and the log."""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

import os
import time

# Variables that name the log file: the OCF one, the one that Pacemaker 2 sets for agents, and Pacemaker's own.
LOG_FILE_VARIABLES = ("HA_logfile", "HA_LOGFILE", "PCMK_logfile")


# The class Log has no module of its own, because each further module adds half a percent to the CPU time of a depth-0
# monitor.
class Log:
    """Writes to syslog and to the cluster's log file. It never raises, because a full disk must not prevent a stop.

    The ``logging`` package is avoided because importing it costs more than starting the interpreter. Recognisable
    secrets are redacted, because messages quote the logs and error output of services.
    """

    __slots__ = ("environ", "name")

    def __init__(self, name: str, environ: dict[str, str]) -> None:
        self.name = name
        self.environ = environ

    def error(self, message: str) -> None:
        self._write(3, "ERROR", message)

    def warning(self, message: str) -> None:
        self._write(4, "WARNING", message)

    def info(self, message: str) -> None:
        self._write(6, "INFO", message)

    def _write(self, level: int, label: str, message: str) -> None:
        import syslog

        from quorate.lib.redact import redact
        from quorate.lib.system.files import open_log

        # Text from files can contain surrogates and NUL, which syslog rejects.
        message = redact(message).encode("utf-8", "backslashreplace").decode().replace("\0", "\\0")
        syslog.openlog(self.name, syslog.LOG_PID, syslog.LOG_DAEMON)
        for line in message.splitlines():
            syslog.syslog(level, f"{label}: {line}")
        path = next((self.environ[name] for name in LOG_FILE_VARIABLES if self.environ.get(name)), "")
        if not path or path == "none":
            return
        stamp = time.strftime("%b %d %H:%M:%S")
        text = "".join(f"{stamp} {self.name}[{os.getpid()}] {label}: {line}\n" for line in message.splitlines())
        try:
            # Never create the log file, because it belongs to Pacemaker.
            fd = open_log(path)
        except OSError:
            return
        try:
            os.write(fd, text.encode())
        except OSError:
            pass
        finally:
            os.close(fd)
