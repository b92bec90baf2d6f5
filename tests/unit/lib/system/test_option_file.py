from __future__ import annotations

import pytest

from quorate.lib.system.option_file import client_options


@pytest.mark.parametrize(
    ("written", "password"),
    [
        ("a b=c \r", "a b=c"),
        ("a#b", "a"),
        ("'a#\"b' # comment", 'a#"b'),
        (r'"a\"#"', 'a"#'),
        ("a\\s\\\\s\\q\\", "a \\s\\q\\"),
        ("a\n;password=b\n[mysqldump]\npassword=c", "a"),
        ("a\n[MySQL]\npassword=b", "b"),
    ],
)
def test_password_syntax(written: str, password: str) -> None:
    assert client_options(f"[client]\npassword = {written}\n") == {"password": password}
