"""The database login of the ``galera`` and ``ndb-sql`` agents."""

from __future__ import annotations

from quorate.lib.probes import mysql
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import ERR_ARGS, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.params import Params
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host


class SqlMonitor:
    """Queries the local server, using the parameters ``socket``, ``monitor_user`` and ``credentials_file``.

    The file is read for every query, so that a new password needs no reload.
    """

    def __init__(self, host: Host, params: Params) -> None:
        self._host = host
        self._socket = params.text("socket")
        self._user = params.text("monitor_user")
        self._path = params.text("credentials_file")

    def query(
        self, statement: str, deadline: Deadline, before: tuple[str, ...] = (), *, pipelined: bool = False
    ) -> list[list[str]]:
        """Return the rows of *statement*. For *before* and *pipelined*, see :func:`mysql.query`.

        Raises HealthCheckError. A ``mysql.LoginRefused`` names the account and the fix, also for one of its limits.
        """
        fix = f"correct {self._path} (parameter credentials_file)" if self._path else "set parameter credentials_file"
        try:
            user, password = self._credentials()
        except OcfError as error:
            # Connect anyway: an unusable file must not hide a server that is dead or hung.
            user, password, fix = self._user, "", error.reason
        try:
            return mysql.query(
                self._host,
                self._socket,
                user,
                statement,
                deadline,
                password=password,
                before=before,
                pipelined=pipelined,
            )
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

    def validate(self, deadline: Deadline) -> None:
        """Raise OcfError (ERR_ARGS or ERR_PERM) if the file is unusable, or a running server refuses the login."""
        self._credentials()
        try:
            self.query("SELECT 1", deadline)
        except HealthCheckError as error:
            if isinstance(error, mysql.LoginRefused):
                raise OcfError(ERR_ARGS, error.detail) from None

    def _credentials(self) -> tuple[str, str]:
        if not self._path:
            return self._user, ""
        return read_account(self._host, self._path, "credentials_file", self._user)


def read_account(host: Host, path: str, parameter: str, default_user: str) -> tuple[str, str]:
    """Return the user and password in the option file *path*, which *parameter* names. Raises OcfError."""
    from quorate.lib.system.option_file import client_options
    from quorate.lib.system.secret_file import read_private

    options = client_options(read_private(host, path, parameter).decode("utf-8", "surrogateescape"))
    if not options.keys() & {"user", "password"}:
        raise OcfError(ERR_ARGS, f"{path} has no user or password in [client] (parameter {parameter})")
    return options.get("user") or default_user, options.get("password", "")
