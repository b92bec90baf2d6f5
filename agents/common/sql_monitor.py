"""The database login of the ``galera`` and ``ndb-sql`` agents.

The depth-0 monitor uses our own small probe, and everything else uses PyMySQL. Only the depth-0 check can make
Pacemaker restart a running server, so a broken PyMySQL causes no restart. If PyMySQL cannot be imported, a start also
uses the small probe.
"""

# A depth-0 monitor imports neither PyMySQL nor, without a credentials_file, the parser of option files.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.probes import mysql
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_ARGS, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import ActionContext
    from quorate.lib.ocf.params import Params
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

REPAIR = "run 'mariadb < /etc/quorate/accounts.sql'"
# The actions that run the depth-0 monitor. The sentinel's health check also runs as "monitor", and the depth-10 monitor
# begins with the depth-0 check.
MONITOR_ACTIONS = ("monitor", "notify")


def load_pymysql() -> str:
    """Import the client, and return why that failed, or "". Call it before a short deadline or a measurement begins."""
    from quorate.lib.ocf.readiness import Unverified, require_module

    try:
        require_module("quorate.lib.probes.mysql_client")
    except Unverified as error:
        return error.reason
    return ""


def require_pymysql() -> None:
    """Import the client, or raise OcfError(DEGRADED)."""
    problem = load_pymysql()
    if problem:
        raise OcfError(DEGRADED, problem)


class SqlMonitor:
    """Queries the local server, using the parameters ``socket``, ``monitor_user`` and ``credentials_file``.

    The file is read for every query, so that a new password needs no reload.

    Args:
        depth_0: Use the depth-0 monitor's probe instead of PyMySQL.
    """

    def __init__(self, host: Host, params: Params, *, depth_0: bool = False) -> None:
        self._depth_0 = depth_0
        self._host = host
        self._socket = params.text("socket")
        self._user = params.text("monitor_user")
        self._path = params.text("credentials_file")
        self._readiness_file = params.get("readiness_file", "")

    def query(self, statement: str, deadline: Deadline, *, multi_statements: bool = False) -> list[list[str]]:
        """Return the rows of *statement*. *multi_statements* needs PyMySQL: see :func:`mysql_client.query`.

        Raises HealthCheckError. A ``mysql.LoginRefused`` names the account and the fix, also if the account has reached
        a limit.
        """
        fix = f"correct {self._path} (parameter credentials_file)" if self._path else "set parameter credentials_file"
        try:
            user, password = self._credentials()
        except OcfError as error:
            # Try to connect even if credentials_file is unusable, so that a dead or hung server is still detected.
            user = self._user
            password = b""
            fix = error.reason
        try:
            return self._run(user, password, statement, deadline, multi_statements=multi_statements)
        except mysql.SqlError as error:
            if error.code == mysql.MISSING_PRIVILEGE:
                error.detail = f"The monitor's account {user}@localhost needs a GRANT: {error.detail}"
            if not isinstance(error, mysql.LoginRefused) and error.code not in mysql.ACCOUNT_LIMITS:
                raise
            if error.code == mysql.UNSUPPORTED_PLUGIN:
                fix = "use an account with socket, mysql_native_password or caching_sha2_password authentication"
            elif error.code not in mysql.WRONG_CREDENTIALS:
                fix = "repair the account with ALTER USER"
            refusal = mysql.LoginRefused(error.code, "")
            refusal.detail = f"Monitor login refused: {fix}; account {user}@localhost, {error.detail}"
            raise refusal from None

    def validate(self, context: ActionContext, deadline: Deadline) -> None:
        """Raise OcfError (ERR_ARGS or ERR_PERM) if the file is unusable, or a running server refuses the login.

        A start only warns, because socket authentication may still work.
        """
        from quorate.lib.ocf.advice import ToleratedAtStart, advise_if_readable

        if problem := load_pymysql():
            context.advise("Without PyMySQL, writes are not verified", problem)
        advise_if_readable(context, self._path)
        advise_if_readable(context, self._readiness_file)
        with ToleratedAtStart(context):
            self._credentials()
        if context.action == "start":
            return
        try:
            self.query("SELECT 1", deadline)
        except HealthCheckError as error:
            if isinstance(error, mysql.LoginRefused):
                raise OcfError(ERR_ARGS, error.detail) from None

    def _run(
        self, user: str, password: bytes, statement: str, deadline: Deadline, *, multi_statements: bool
    ) -> list[list[str]]:
        problem = "" if self._depth_0 else load_pymysql()
        if problem and multi_statements:
            raise HealthCheckError(problem)
        if problem or self._depth_0:
            return mysql.query(self._host, self._socket, user, statement, deadline, password=password)
        from quorate.lib.probes import mysql_client

        return mysql_client.query(
            self._host, self._socket, user, statement, deadline, password=password, multi_statements=multi_statements
        )

    def _credentials(self) -> tuple[str, bytes]:
        if not self._path:
            return self._user, b""
        return read_account(self._host, self._path, "credentials_file", self._user)


def read_account(host: Host, path: str, parameter: str, default_user: str) -> tuple[str, bytes]:
    """Return the user and password in the option file *path*, which *parameter* names. Raises OcfError."""
    from quorate.lib.system.option_file import client_options
    from quorate.lib.system.secret_file import read_private

    options = client_options(read_private(host, path, parameter).decode("utf-8", "surrogateescape"))
    if not options.keys() & {"user", "password"}:
        raise OcfError(ERR_ARGS, f"{path} has no user or password in [client] (parameter {parameter})")
    return options.get("user") or default_user, options.get("password", "").encode("utf-8", "surrogateescape")
