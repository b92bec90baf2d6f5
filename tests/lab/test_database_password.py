"""Real MariaDB and MySQL servers whose root account has a password and no socket authentication."""

from __future__ import annotations

import pytest

from quorate.lab.docker import engine
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, ERR_PERM, SUCCESS
from tests.support.lab.sandbox import AGENT_LOG, Sandbox, open_sandbox

pytestmark = pytest.mark.stage("agents")

FILE = "/root/monitor.cnf"
# Quoted in the same way in SQL and in an option file.
PASSWORD = r'''"sesame #ü'\\\"="'''


class Database:
    def __init__(self, sandbox: Sandbox, agent: str, **parameters: str) -> None:
        self.sandbox = sandbox
        self._agent = agent
        self._parameters = parameters

    def expect(self, action: str, rc: int = SUCCESS, reason: str = "", **options: object) -> None:
        values = {"credentials_file": FILE, "CRM_meta_interval": 10000, "timeout": 200, **self._parameters, **options}
        outcome = self.sandbox.agent(self._agent, action, **values)
        assert outcome.rc == rc, outcome.output
        assert reason in outcome.output
        assert "sesame" not in outcome.output + self.sandbox.sh(f"cat {AGENT_LOG}; ps -eww e")

    def store(self, password: str, user: str = "root") -> None:
        self.sandbox.sh(f"umask 077; cat >{FILE} <<'END'\n[client]\nuser={user}\npassword = {password} # note\nEND")

    def sql(self, statements: str) -> None:
        self.sandbox.sh(f"mariadb --defaults-extra-file={FILE} --default-character-set=utf8 <<'END'\n{statements}\nEND")

    def assert_password_is_used(self, method: str) -> None:
        self.store("''")
        self.expect("start")
        self.sql(f"ALTER USER root@localhost IDENTIFIED {method} {PASSWORD}")
        self.expect("monitor", DEGRADED, "set parameter credentials_file", credentials_file="")
        self.expect("monitor", DEGRADED, "cannot be read", credentials_file="/root/missing")
        self.store("sesame-wrong")
        self.expect("monitor", DEGRADED, f"correct {FILE}")
        self.expect("monitor", DEGRADED, CRM_meta_interval=0)
        self.expect("validate-all", ERR_ARGS, f"correct {FILE}")
        self.store(PASSWORD)
        # With caching_sha2_password, the second login takes the fast path.
        self.expect("validate-all")
        self.expect("monitor", depth=10)
        self.sandbox.sh(f"chmod 644 {FILE}")
        self.expect("monitor")
        self.sandbox.sh(f"chmod 666 {FILE}")
        self.expect("validate-all", ERR_PERM)
        self.expect("monitor", DEGRADED, "0640")
        self.sandbox.sh(f"chmod 600 {FILE}")
        self.expect("stop")
        self.expect("start")
        self.expect("monitor")


def test_mariadb(systemd_sandbox: Sandbox) -> None:
    database = Database(systemd_sandbox, "galera")
    database.assert_password_is_used("BY")
    database.sql(f"""INSTALL SONAME 'auth_ed25519'; CREATE USER plain@localhost IDENTIFIED BY {PASSWORD};
        CREATE USER either@localhost IDENTIFIED VIA ed25519 USING PASSWORD('x')
            OR mysql_native_password USING PASSWORD({PASSWORD});
        CREATE USER ed@localhost IDENTIFIED VIA ed25519 USING PASSWORD({PASSWORD});
        CREATE USER locked@localhost IDENTIFIED BY {PASSWORD} ACCOUNT LOCK;
        CREATE USER expired@localhost IDENTIFIED BY {PASSWORD} PASSWORD EXPIRE""")
    reasons = {"plain": "", "either": "", "ed": "ed25519", "locked": "ALTER USER", "expired": "ALTER USER"}
    for user, reason in reasons.items():
        database.store(PASSWORD, user)
        database.expect("monitor", DEGRADED if reason else SUCCESS, reason)
    database.expect("monitor", ERR_GENERIC, credentials_file="/root/missing", socket="/run/mysqld/gone.sock")
    database.expect("stop")
    database.expect("start", ERR_ARGS, "set parameter credentials_file", credentials_file="")


@pytest.mark.stage("ndb")
def test_mysql(ndb_image: str) -> None:
    client = engine.connect()
    with open_sandbox(client, ndb_image, systemd=True) as sandbox:
        for name in ("ndb-mgmd", "ndb-data"):
            Database(sandbox, name).expect("start")
        database = Database(sandbox, "ndb-sql")
        database.assert_password_is_used("WITH caching_sha2_password BY")
