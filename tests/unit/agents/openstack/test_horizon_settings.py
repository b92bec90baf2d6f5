"""Horizon's settings have the values that Python gives them, or are reported as unknown."""

from __future__ import annotations

from typing import Any
from urllib.parse import urlsplit

import pytest

from quorate.agents.openstack import horizon_settings
from tests.support.fake_host import FakeFiles, FakeHost

MAIN = f"{horizon_settings.DIRECTORY}/local_settings.py"
SNIPPET = f"{horizon_settings.DIRECTORY}/local_settings.d/_50_site.py"
HEAD = 'import os\nOPENSTACK_HOST = "192.0.2.10"\nPORT = 5000\nURL = "http://earlier"\nALLOWED_HOSTS = ["a"]\n'


def source(code: str) -> str:
    return code.replace("URL", "OPENSTACK_KEYSTONE_URL")


def with_snippet(code: str) -> FakeFiles:
    files = FakeHost().files
    files.put(MAIN, source(HEAD))
    files.put(SNIPPET, source(code))
    return files


def executed(code: str) -> dict[str, Any]:
    names: dict[str, Any] = {}
    exec(source(HEAD + code), names)
    return names


@pytest.mark.parametrize(
    "code",
    [
        'URL = "http://%s:5000/v3" % OPENSTACK_HOST',
        'URL = "http://%s:%d/v3" % (OPENSTACK_HOST, PORT)',
        'URL = "http://%(host)s:5000/v3" % {"host": OPENSTACK_HOST}',
        'URL = f"http://{OPENSTACK_HOST!s}:{PORT:d}/v3"',
        'URL = "http://{}:{port}/v3".format(OPENSTACK_HOST, port=PORT)',
        'parts = {"h": OPENSTACK_HOST}\nURL = "http://{h}:5000".format(**parts)',
        'URL = "http://" + OPENSTACK_HOST + ":" + str(PORT)',
        'URL = "".join(["http://", OPENSTACK_HOST, ":5000/"]).rstrip("/")',
        'URL: str = "http://"\nURL += OPENSTACK_HOST + ":5000"',
        'other = URL = "http://192.0.2.10:5000"',
        'host, port = ["192.0.2.10"][0], 5000\nURL = f"http://{host}:{port}"',
        'URL = "http://%s:5000" % OPENSTACK_HOST\nOPENSTACK_HOST = "too.late"',
        'if PORT != 5000:\n  URL = "https://a"\nelse:\n  URL = "http://192.0.2.10:5000"',
        'TLS = False\nURL = ("http" if not TLS else "https") + "://192.0.2.10:5000"',
        'URL = "http://192.0.2.10:5000"\ndef f():\n  URL = "local"',
    ],
)
def test_keystones_url_is_followed_through_other_settings(code: str) -> None:
    url = urlsplit(executed(code)["OPENSTACK_KEYSTONE_URL"])
    assert horizon_settings.keystone_address(with_snippet(code)) == (url.hostname, url.port) == ("192.0.2.10", 5000)


@pytest.mark.parametrize(
    "code",
    [
        'URL = os.environ.get("KEYSTONE", "http://a")',
        'URL = "http://%s:%s" % (socket.gethostname(), PORT)',
        'URL = f"http://{missing}"',
        'if os.path.exists("/a"):\n  URL = "http://a"',
        "try:\n  from site_settings import URL\nexcept ImportError:\n  pass",
        'hosts = {"a": "old"}\nhosts["a"] = "new"\nURL = "http://" + hosts["a"]',
        'hosts = {"a": "old"}\nhosts.update(a="new")\nURL = "http://" + hosts["a"]',
        'URL = "http://%d" % OPENSTACK_HOST',
        "URL += URL\n" * 60,
        'URL = "http://user:sesame"',
        'URL = "sesame"',
    ],
    ids=lambda code: code[:40],
)
def test_an_unknown_address_is_reported_with_its_file(code: str) -> None:
    with pytest.raises(ValueError, match=SNIPPET) as raised:
        horizon_settings.keystone_address(with_snippet(code))
    assert "sesame" not in str(raised.value)


@pytest.mark.parametrize(
    "code",
    [
        "ALLOWED_HOSTS = [OPENSTACK_HOST, f'{PORT}.test']",
        "ALLOWED_HOSTS += ['b']",
        "ALLOWED_HOSTS.append('b')\nALLOWED_HOSTS.extend(('c', 'd'))",
        "ALLOWED_HOSTS = 'b,c'.split(',')",
        "if os.path.exists('/absent'):\n  ALLOWED_HOSTS = ['b']",
    ],
)
def test_allowed_hosts_are_followed(code: str) -> None:
    assert horizon_settings.allowed_hosts(with_snippet(code)) == executed(code)["ALLOWED_HOSTS"]
