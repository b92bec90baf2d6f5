"""Compare the conversion of every supported project with a recorded one, as a real server sees them.

For each database, ``openstack.json.xz`` has the ``dump`` after Debian 12's migrations, and the ``findings`` and the
``converted`` script that Quorate's former SQL parser made of it with ``--small``.
"""

from __future__ import annotations

import json
import lzma

import pytest

from quorate.admin.workstation.ndb_schema.check import check
from quorate.admin.workstation.ndb_schema.loading import loadable
from tests.support.schemas import SQL_FILES, contents, conversion, server

OTHERS = ("cinder", "glance", "heat", "neutron", "nova", "nova_api", "placement")


@pytest.mark.parametrize("name", ["keystone", *(pytest.param(name, marks=pytest.mark.slow) for name in OTHERS)])
def test_findings_tables_and_rows_are_unchanged(name: str) -> None:
    recorded = json.loads(lzma.decompress((SQL_FILES / "openstack.json.xz").read_bytes()))[name]
    result = conversion(recorded["dump"], small=True)
    findings = [[finding.rule.id, finding.table, finding.column, finding.reason] for finding in check(result.schema)]
    assert sorted(findings) == recorded["findings"]
    assert {table.engine for table in result.after.tables} == {"NDB"}
    assert contents(loadable(result.after, server().connection)) == contents(recorded["converted"])
