"""Validation of ``OCF_RESKEY_*`` parameters and typed access to them."""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.ocf.declare import Parameter
from quorate.lib.rc import ERR_ARGS, ERR_CONFIGURED, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Files

TRUE = ("true", "yes", "on", "1", "y")
FALSE = ("false", "no", "off", "0", "n")
UNITS = {
    "": 1.0,
    "s": 1.0,
    "sec": 1.0,
    "ms": 0.001,
    "msec": 0.001,
    "m": 60.0,
    "min": 60.0,
    "h": 3600.0,
    "hr": 3600.0,
}


def parse_time(text: str) -> float:
    """Convert a duration such as ``10``, ``10s``, ``500ms``, ``2m`` or ``1h`` to seconds. Raises ValueError."""
    digits = text.rstrip("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ ")
    unit = text[len(digits) :].strip().lower()
    # float() alone would also accept 'nan', '1e3' and '1_0'.
    if unit not in UNITS or not digits.replace(".", "", 1).isdecimal():
        raise ValueError(text)
    return float(digits) * UNITS[unit]


def problem_with(parameter: Parameter, text: str) -> str:
    """Return why *text* is not a valid value of *parameter*, or "" if it is valid."""
    kind = parameter.type
    if kind == "integer":
        body = text[1:] if text[:1] in ("+", "-") else text
        # Limit the length, because int() raises ValueError for thousands of digits.
        if not (body.isascii() and body.isdecimal() and len(body) < 20):
            from quorate.lib.redact import redact

            return f"must be an integer, not '{redact(text)[:40]}'"
        return _out_of_range(parameter, int(text), text)
    if kind == "time":
        try:
            seconds = parse_time(text)
        except ValueError:
            return f"must be a time such as 10s, 500ms or 2m, not '{text}'"
        return _out_of_range(parameter, seconds, text, "s")
    if kind == "boolean" and text.lower() not in TRUE + FALSE:
        return f"must be true or false, not '{text}'"
    if kind == "select" and text not in parameter.choices:
        return f"must be one of {', '.join(parameter.choices)}, not '{text}'"
    return parameter.check(text) if parameter.check else ""


def _out_of_range(parameter: Parameter, value: float, text: str, unit: str = "") -> str:
    low = parameter.minimum
    high = parameter.maximum
    if (low is None or value >= low) and (high is None or value <= high):
        return ""
    if low is not None and high is not None:
        return f"must be between {low}{unit} and {high}{unit}, not {text}"
    bound = f"at least {low}" if low is not None else f"at most {high}"
    return f"must be {bound}{unit}, not {text}"


class Params:
    """The parameter values of a resource instance, with defaults applied.

    Attributes:
        given: The explicitly configured values that are in effect.
        ignored: A message for each invalid value that was replaced.
    """

    __slots__ = ("_values", "given", "ignored")

    def __init__(
        self, declared: tuple[Parameter, ...], given: dict[str, str], *, lenient: bool = False, tolerant: bool = False
    ) -> None:
        """Validate *given*. Raises OcfError(ERR_CONFIGURED) for an invalid or missing value.

        With *lenient*, used for stops and probes, such values are replaced by their default or safest value instead.
        *tolerant* replaces only the values of reloadable parameters: ERR_CONFIGURED stops the resource on all nodes,
        which is too drastic for a value that can be corrected while it runs.
        """
        self._values: dict[str, str] = {}
        self.given: dict[str, str] = {}
        self.ignored: list[str] = []
        for parameter in declared:
            text = given.get(parameter.name, "")
            problem = problem_with(parameter, text) if text else ""
            if problem and not (lenient or (tolerant and parameter.reloadable)):
                raise OcfError(ERR_CONFIGURED, f"parameter {parameter.name} {problem}")
            if problem and parameter.safest is not None:
                self.ignored.append(f"parameter {parameter.name} {problem}; using the safest value, {parameter.safest}")
                # Store it in self.given, so that the sentinel (the health check daemon) also uses the safest value.
                text = parameter.safest
                problem = ""
            if problem:
                self.ignored.append(f"parameter {parameter.name} {problem}; using the default")
            if not text or problem:
                if parameter.required and not lenient:
                    raise OcfError(ERR_CONFIGURED, f"parameter {parameter.name} is required and has no value")
                text = parameter.default or ""
            else:
                self.given[parameter.name] = text
            self._values[parameter.name] = text

    def text(self, name: str) -> str:
        return self._values[name]

    def get(self, name: str, fallback: str) -> str:
        """Return the value of *name*, or *fallback* if the agent declares no such parameter."""
        return self._values.get(name, fallback)

    def require_files(self, files: Files, *names: str) -> None:
        """Raise OcfError(ERR_ARGS) if a file that one of the parameters *names* refers to does not exist."""
        for name in names:
            if not files.exists(self.text(name)):
                raise OcfError(ERR_ARGS, f"{self.text(name)} does not exist on this host (parameter {name})")

    def number(self, name: str) -> int:
        return int(self._values[name] or 0)

    def seconds(self, name: str) -> float:
        return parse_time(self._values[name] or "0")

    def flag(self, name: str) -> bool:
        return self._values[name].lower() in TRUE
