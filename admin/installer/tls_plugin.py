"""The SQLAlchemy plugin ``quorate_tls``, which refuses a database server that does not offer TLS.

With ``ssl_ca``, PyMySQL 1.0 and 1.1 still log in without TLS if the server's greeting does not offer it, and have no
option to change that. ``REQUIRE SSL`` on the account does not help, because a false server would not enforce it.
See ``_request_authentication`` in ``pymysql/connections.py``. PyMySQL 1.2.4 refuses such a server by itself.

The installer ships this file as a standalone module, so it must not import anything from Quorate.
"""

from __future__ import annotations

from typing import Any

import pymysql
from pymysql.constants import CLIENT
from sqlalchemy import event
from sqlalchemy.engine import URL, CreateEnginePlugin, Engine

_CR_SSL_CONNECTION_ERROR = 2026
# Use PyMySQL's class without its type stubs, which lack the methods for authentication.
_PyMySqlConnection: Any = pymysql.Connection


class TlsPlugin(CreateEnginePlugin):
    """Make each connection of the engine fail before the login, unless it will use TLS."""

    def update_url(self, url: URL) -> URL:
        return url

    def engine_created(self, engine: Engine) -> None:
        event.listen(engine, "do_connect", _connect)


def _connect(_dialect: Any, _record: Any, arguments: list[Any], options: dict[str, Any]) -> _TlsConnection:
    return _TlsConnection(*arguments, **options)


class _TlsConnection(_PyMySqlConnection):  # type: ignore[misc]
    def _request_authentication(self) -> None:
        if not self.server_capabilities & CLIENT.SSL:
            raise pymysql.OperationalError(_CR_SSL_CONNECTION_ERROR, "The database server does not offer TLS")
        if not self.ssl:
            raise pymysql.OperationalError(_CR_SSL_CONNECTION_ERROR, "The URL has plugin=quorate_tls, but no ssl_ca")
        super()._request_authentication()
