"""The doctor's reading of certificates. tests/lab/test_tls_everywhere.py shows that it finds the rendered ones."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

import pytest

from quorate.admin.node.doctor.certificates import CERTIFICATES
from quorate.admin.node.doctor.model import Severity
from quorate.admin.node.doctor.resources import Resource
from quorate.lib.system.certificates import expiry_times
from tests.support.doctor_node import node_with
from tests.support.expiring_certificates import certificate


def test_both_time_formats_and_version_1_are_read(tmp_path: Path) -> None:
    script = """openssl req -new -newkey rsa:2048 -nodes -subj /CN=a -keyout key -out request
        openssl x509 -req -in request -signkey key -days 3; cat key"""
    old = subprocess.run(["sh", "-ec", script], cwd=tmp_path, capture_output=True, check=True).stdout
    assert [round((each - time.time()) / 86400) for each in expiry_times(old + certificate(20000))] == [3, 20000]


@pytest.mark.parametrize(
    ("keyword", "content", "expected"),
    [
        ("crt", certificate(61), []),
        ("crt", certificate(59), [Severity.WARNING]),
        ("crt", certificate(900) + certificate(-1), [Severity.ERROR]),
        ("ca-file", certificate(900) + certificate(-1), []),
        ("ca-file", certificate(10), [Severity.WARNING]),
        ("crt", certificate(900)[:200] + b"\n-----END CERTIFICATE-----", [Severity.ERROR]),
        ("crt", None, [Severity.ERROR]),
    ],
    ids=["valid", "expiring", "expired-chain", "old-ca", "expiring-ca", "truncated", "missing"],
)
def test_expiry(keyword: str, content: bytes | None, expected: list[str]) -> None:
    node = node_with(Resource("haproxy", "systemd:haproxy"))
    node.host.files.directories |= {"/etc", "/etc/haproxy"}
    node.host.files.write("/etc/haproxy/haproxy.cfg", f"# crt /old\nbind :1 ssl {keyword} /etc/a.pem\n".encode())
    if content:
        node.host.files.write("/etc/a.pem", content)
    assert [(each.subject, each.severity) for each in CERTIFICATES.inspect(node)] == [
        ("/etc/a.pem", e) for e in expected
    ]
