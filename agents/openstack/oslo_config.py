"""Read a service's configuration files. See https://docs.openstack.org/oslo.config/latest/configuration/format.html."""

# A probe or a failing depth-0 monitor loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Files

# Values by (section, option). See section_name() for the spelling of a section.
Options = dict[tuple[str, str], str]

# An escaped dollar sign, $name or ${name}. A name may begin with its section and a dot.
_REFERENCE = r"\$\$|\$([_a-zA-Z][._a-zA-Z0-9]*)|\$\{([_a-zA-Z][._a-zA-Z0-9]*)\}"
# Limit the nesting of $references. The service's account may be able to write the file, and root expands it.
_MAX_DEPTH = 50
_MAX_INSERTED_CHARACTERS = 1 << 20


def load(files: Files, path: str) -> Options:
    """Return the options that a service gets from the file *path* and from ``PATH.d``. Raises OSError."""
    return expand(parse(read(files, path)))


def read(files: Files, path: str) -> str:
    """Return the text of *path* followed by that of ``PATH.d/*.conf``, in oslo.config's order. Raises OSError."""
    return "\n".join(files.read(file_path).decode("utf-8", "replace") for file_path in paths(files, path))


def paths(files: Files, path: str) -> list[str]:
    """Return *path* and the files ``PATH.d/*.conf``, in oslo.config's order. Raises OSError."""
    names = sorted(files.listdir(f"{path}.d")) if files.exists(f"{path}.d") else []
    return [path, *(f"{path}.d/{name}" for name in names if name.endswith(".conf") and not name.startswith("."))]


def syntax_error(content: bytes) -> str:
    """Return why oslo.config rejects a file, without quoting it. Return "" if it does not, or is not installed."""
    import io

    try:
        from oslo_config import cfg, iniparser
    except ImportError:
        return ""
    try:
        # ConfigParser.parse() would open the file itself.
        iniparser.BaseParser.parse(cfg.ConfigParser("", {}), io.TextIOWrapper(io.BytesIO(content), "utf-8"))
    except UnicodeError:
        return "is not UTF-8 text; save it as UTF-8"
    except iniparser.ParseError as error:
        if content.startswith("\ufeff".encode()):
            return "has a byte order mark, which oslo.config rejects; save it as UTF-8 without one"
        return f"is rejected by oslo.config in line {error.lineno}: {error.msg}"
    return ""


def section_name(name: str) -> str:
    """Return *name* in lower case, unless it is ``DEFAULT``. For oslo.config, ``[default]`` is another section."""
    return name if name == "DEFAULT" else name.lower()


def parse(text: str) -> Options:
    """Return the options in *text* as they are written. Pass them to :func:`expand` before using a value.

    The last value wins, an indented line continues a value, and invalid lines are skipped.
    """
    lines_by_option: dict[tuple[str, str], list[str]] = {}
    section = ""
    value_lines: list[str] = []
    for line in map(str.rstrip, text.replace("\r\n", "\n").replace("\r", "\n").split("\n")):
        if line.startswith((" ", "\t")):
            value_lines.append(line.lstrip())
            continue
        value_lines = []
        name = line.partition("=")[0].partition(":")[0]
        if line.startswith("["):
            section = section_name(line[1:].removesuffix("]"))
        elif name != line and not line.startswith(("#", ";")):
            value_lines.append(_unquote(line[len(name) + 1 :].strip()))
            lines_by_option[section, name.strip()] = value_lines
    return {key: "\n".join(lines) for key, lines in lines_by_option.items()}


def _unquote(value: str) -> str:
    return value[1:-1] if value[:1] + value[-1:] in ('""', "''") else value


def references(value: str) -> set[str]:
    """Return the names of the options to which the unexpanded *value* refers, without their sections."""
    import re

    matches = re.finditer(_REFERENCE, value.replace("\\$", "$$"))
    return {(match[1] or match[2]).rpartition(".")[2] for match in matches if match[0] != "$$"}


def expand(options: Options) -> Options:
    """Replace ``$$`` and ``\\$`` with ``$``, and ``$name``, ``${name}`` and ``${section.name}`` with that option.

    A name without a section is looked up in the value's own section, and then in ``[DEFAULT]``. A reference stays as
    it is written if it is circular, or if *options* lacks the option: only the service knows its built-in defaults.
    """
    expansion = _Expansion(options)
    return {key: expansion.value(key) for key in options}


class _Expansion:
    """Expands each option once."""

    def __init__(self, options: Options) -> None:
        self._written = options
        self._expanded = {key: value for key, value in options.items() if "$" not in value}
        self._in_progress: list[tuple[str, str]] = []
        self._inserted_characters = 0

    def value(self, key: tuple[str, str]) -> str:
        if key not in self._expanded:
            import re

            self._in_progress.append(key)
            text = self._written[key].replace("\\$", "$$")
            self._expanded[key] = re.sub(_REFERENCE, lambda match: self._replacement(key[0], match[0]), text)
            self._in_progress.pop()
        return self._expanded[key]

    def _replacement(self, section: str, reference: str) -> str:
        if reference == "$$":
            return "$"
        name = reference.strip("${}")
        candidates = [(section, name), ("DEFAULT", name)]
        if "." in name:
            named_section, _, option = name.partition(".")
            candidates[0] = (section_name(named_section), option)
        key = next((candidate for candidate in candidates if candidate in self._written), None)
        if key is None or key in self._in_progress or len(self._in_progress) > _MAX_DEPTH:
            return reference
        value = self.value(key)
        self._inserted_characters += len(value)
        return value if self._inserted_characters <= _MAX_INSERTED_CHARACTERS else reference
