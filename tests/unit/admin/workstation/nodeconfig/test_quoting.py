"""Generated texts go through the templates and the real readers of the files, and must come out unchanged."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from oslo_config import cfg

from quorate.admin.workstation.nodeconfig import quoting
from quorate.admin.workstation.nodeconfig.database import GALERA_OPTIONS
from quorate.admin.workstation.nodeconfig.templating import render_template
from tests.support.generated_text import texts, written
from tests.support.rendered_files import HAPROXY, files

MEMCACHED_WRAPPER = Path("/usr/share/memcached/scripts/systemd-memcached-wrapper")


def needs(program: str) -> pytest.MarkDecorator:
    return pytest.mark.skipif(not shutil.which(program), reason=f"{program} is not installed")


def run(directory: Path, *argv: str | Path) -> str:
    """Return the output of a program that must succeed, and must not run a command from a generated text."""
    result = subprocess.run(argv, cwd=directory, capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 0, result.stderr
    assert not (directory / "ran").exists()
    return result.stdout


def read_with_oslo(path: Path, values: list[str]) -> list[str]:
    options = {f"o{number}": value for number, value in enumerate(values)}
    path.write_bytes(render_template("oslo.conf", sections={"DEFAULT": {"my_ip": "192.0.2.1", **options}}))
    configuration = cfg.ConfigOpts()
    configuration.register_opts([cfg.StrOpt(name) for name in ("my_ip", *options)])
    configuration(["--config-file", str(path)], default_config_dirs=[])
    return [configuration[name] for name in options]


def test_the_shell_reads_any_variable_of_rabbitmq(tmp_path: Path) -> None:
    variables = {f"V{number}": text for number, text in enumerate(texts(300))}
    script = render_template("rabbitmq-env.conf", variables=variables, inetrc="/x").decode()
    script += "printf '%s\\n' " + " ".join(f'"${name}"' for name in variables)
    assert run(tmp_path, "sh", "-c", script).splitlines() == list(variables.values())


@pytest.mark.parametrize(("template", "variable"), [("daemon.default", "DAEMON_ARGS"), ("uwsgi.default", "PYARGV")])
def test_a_directory_stays_one_argument_when_the_init_script_splits_it(
    tmp_path: Path, template: str, variable: str
) -> None:
    def defaults(text: str) -> str:
        return render_template(template, directory=f"/{text}", keys="", address="::1", port=1, workers=1).decode()

    accepted = written(defaults)
    # Like Debian's init scripts, this expands the variable without quotes.
    script = "".join(f"{variable}=first\n{content}printf '%s\\n' ${variable}\n" for content in accepted.values())
    expected = [word for text in accepted for word in ("first", f"--config-dir=/{text}")]
    assert run(tmp_path, "sh", "-c", script).splitlines() == expected


@needs("systemd-analyze")
def test_systemd_reads_the_path_in_the_unit_of_the_purge(tmp_path: Path) -> None:
    def unit(text: str) -> str:
        fixed = {"user": "root", "settings": "/x", "script": "/bin/true", "clone": "c", "node": "n", "timeout": 2}
        return render_template("nova-purge.service", config=f"/{text}", **fixed).decode()

    accepted = written(unit)
    commands = [line for content in accepted.values() for line in re.findall(r"(?m)^ExecStart=.*\n", content)]
    (tmp_path / "purge.service").write_text("[Service]\nType=oneshot\n" + "".join(commands))
    # At this log level, it prints each unit as it has understood it.
    dump = run(tmp_path, "env", "SYSTEMD_LOG_LEVEL=debug", "systemd-analyze", "verify", "--man=no", "./purge.service")
    assert re.findall(r"Command Line: /bin/true /(\S+) \S+ 1\n", dump) == list(accepted)


@needs("my_print_defaults")
def test_mariadb_reads_any_setting_and_parameter(tmp_path: Path) -> None:
    settings = {f"x{number}": text for number, text in enumerate(texts(300))}
    provider = {"wsrep_provider_options": 'a=b"#\\t;c=d'}
    parameters = {"log": "/var/log/a #b\\n'.log", "socket": '/run/"a" #b'}
    services = json.dumps({"galera": {"parameters": parameters}})
    node = files("a", services=services, config=json.dumps({"galera": settings | provider}))
    (tmp_path / "my.cnf").write_text(node[GALERA_OPTIONS])
    output = run(tmp_path, "my_print_defaults", f"--defaults-file={tmp_path}/my.cnf", "mysqld", "client")
    read = dict(line.removeprefix("--").partition("=")[::2] for line in output.splitlines())
    assert {name: read.get(name) for name in settings} == settings
    assert (read["log_error"], read["socket"]) == (parameters["log"], parameters["socket"])
    assert read["wsrep_provider_options"].endswith(f";{provider['wsrep_provider_options']}")


@needs("haproxy")
def test_haproxy_reads_any_word(tmp_path: Path) -> None:
    words = [*written(quoting.haproxy_word).items()]
    single_words = re.compile(r"""(?!(["']).*\1$)[^ ]+""")
    words += [(text, word) for text, word in written(quoting.haproxy_words).items() if single_words.fullmatch(text)]
    words.append(("it's two #words", quoting.haproxy_words('"it\'s two #words"')))
    # HAProxy prints the argument of .notice, and of nothing else.
    lines = "".join(f".notice {word}\n" for _, word in words)
    (tmp_path / "haproxy.cfg").write_text(f"{lines}listen a\n    bind {tmp_path}/socket\n")
    output = run(tmp_path, "sh", "-c", "haproxy -c -f haproxy.cfg 2>&1")
    assert re.findall(r"(?m)parsing \[haproxy.cfg:\d+\]: '(.*)'\.$", output) == [text for text, _ in words]


@needs("haproxy")
def test_haproxy_accepts_a_file_with_awkward_values(tmp_path: Path) -> None:
    authority = tmp_path / "it's #$HOME.pem"
    shutil.copy("/etc/ssl/certs/ca-certificates.crt", authority)
    parameters = {
        "unit": "own",
        "probe_path": "/#'\"$x\\",
        "host_header": "[2001:db8::1]:80",
        "ca_file": str(authority),
    }
    content = files(
        "a",
        services=json.dumps({"keystone": {"parameters": parameters}}),
        frontend="{kind: local, haproxy: {parameters: {socket: /run/haproxy/second.sock}}}",
        config=json.dumps({"haproxy": {"description": "it's #1 \\", "log": "127.0.0.1:514 local1"}}),
    )[HAPROXY]
    (tmp_path / "haproxy.cfg").write_text(content)
    run(tmp_path, "haproxy", "-c", "-f", "haproxy.cfg")
    assert "verifyhost 2001:db8::1 " in content
    assert "    log 127.0.0.1:514 local1\n" in content


def test_oslo_config_reads_any_literal(tmp_path: Path) -> None:
    accepted = written(quoting.oslo_literal)
    assert read_with_oslo(tmp_path / "a.conf", list(accepted.values())) == list(accepted)
    assert all("\\$" in text for text in set(texts(300)) - accepted.keys())


def test_oslo_config_changes_a_setting_only_where_it_asks_for_that(tmp_path: Path) -> None:
    plain = [text for text in written(quoting.oslo_expression) if "${" not in text and "$$" not in text]
    assert read_with_oslo(tmp_path / "a.conf", plain) == plain
    references = [quoting.oslo_expression(text) for text in ("$my_ip:80", "${my_ip}x", "a$$b")]
    assert read_with_oslo(tmp_path / "a.conf", references) == ["192.0.2.1:80", "192.0.2.1x", "a$b"]


@pytest.mark.skipif(not MEMCACHED_WRAPPER.exists(), reason="memcached is not installed")
def test_debians_wrapper_passes_memcached_its_options(tmp_path: Path) -> None:
    settings = {f"x{number}": value for number, value in enumerate(written(quoting.memcached_value))}
    (tmp_path / "memcached.conf").write_bytes(render_template("memcached.conf", settings=settings))
    # The wrapper has the program's path built in, and runs only for root.
    wrapper = MEMCACHED_WRAPPER.read_text().replace("/usr/bin/memcached", "/bin/echo").replace("$> != 0", "0")
    (tmp_path / "wrapper").write_text(wrapper)
    arguments = run(tmp_path, "perl", "wrapper", tmp_path / "memcached.conf").split()
    assert arguments[2:] == [f"--{name}={value}" for name, value in settings.items()]


@needs("logrotate")
def test_logrotate_finds_exactly_the_log(tmp_path: Path) -> None:
    def rule(text: str) -> str:
        return render_template("ndb-logrotate.conf", log=f"{tmp_path}/{text}.log", user="root").decode()

    accepted = {text: content for text, content in written(rule).items() if "/" not in text}
    for text in accepted:
        (tmp_path / f"{text}.log").touch()
    # Switching the user needs root.
    (tmp_path / "rules").write_text("".join(accepted.values()).replace("    su root root\n", ""))
    (tmp_path / "rules").chmod(0o644)
    output = run(tmp_path, "sh", "-c", "logrotate --debug --state state rules 2>&1")
    assert re.findall(r"(?m)^considering log (.*)$", output) == [f"{tmp_path}/{text}.log" for text in accepted]
