"""A DNS server for the ``dns-alias`` agent, which keeps its records in a dictionary."""

from __future__ import annotations

import pytest

from quorate.agents.network import dns_alias, nsupdate
from quorate.agents.network.nsupdate import parse_key
from quorate.agents.network.records import Update
from tests.support.fake_host import FakeHost

KEY = 'key "k" { algorithm hmac-sha256; secret "c2Vj//V0"; };'


def serve_records(monkeypatch: pytest.MonkeyPatch, records: dict[str, int]) -> None:
    """Answer the agent's queries from *records*, and apply its updates to them."""

    def send(host: FakeHost, update: Update, **options: object) -> None:
        records.update(dict.fromkeys(update.add, 5))
        for address in update.remove:
            del records[address]

    monkeypatch.setattr(dns_alias, "address_records", lambda *arguments: dict(records))
    monkeypatch.setattr(nsupdate, "read_key", lambda host, path: parse_key(KEY.encode()))
    monkeypatch.setattr(nsupdate, "send", send)
