"""What the two generic agents have in common: they turn a resource's parameters into a declaration, and back.

That declaration is a subclass like the one of a built-in service, so no other code has to tell them apart. Its name is
the resource's id, because crm_mon shows no parameters.
"""

from __future__ import annotations

from quorate.agents.openstack.stateless import StatelessService
from quorate.lib.ocf.declare import Parameter
from quorate.lib.ocf.params import Params
from quorate.lib.rc import ERR_ARGS, ERR_INSTALLED, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Self

# Placeholders for the required parameters. If a probe or a stop lacks a parameter, its placeholder matches no service.
ANY_PROJECT = "PROJECT"
ANY_UNIT = "UNIT"
# The value that means "no database". An empty value cannot be used, because Pacemaker treats it as unset.
NO_DATABASE = "none"


def _is_name(text: str, punctuation: str) -> bool:
    is_plain = all(character.isalnum() or character in punctuation for character in text)
    return is_plain and text.isascii() and not text.startswith(("-", "."))


def _account_problem(text: str) -> str:
    if text == "root":
        return "must not be root: give the service an account of its own"
    return "" if _is_name(text, "_-.") else "must be the name of an account, such as barbican"


def _unit_problem(text: str) -> str:
    return "" if _is_name(text, "_-.@:") else "must name one systemd service, such as barbican-api"


class GenericService(StatelessService):
    """The first base class of a generic agent. The second is ``ApiService`` or ``RpcService``."""

    default_unit: str
    config_name: str

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        inherited = {parameter.name: parameter for parameter in cls.parameters}
        declared = (*cls._common_parameters(inherited), *cls.fact_parameters(inherited))
        own = {parameter.name: parameter for parameter in declared}
        cls.parameters = (*own.values(), *(inherited[name] for name in inherited if name not in own))
        if cls.__dict__.get("generic_type"):
            cls.parameters = tuple(map(_without_derived_default, cls.parameters))

    @classmethod
    def declare(cls, name: str, **facts: object) -> type[Self]:
        """Return the declaration of the service *name*. *facts* are its class attributes, and are not validated."""
        return type(name, (cls,), {"name": name, "default_unit": name, **facts})

    @classmethod
    def for_resource(cls, instance: str, given: dict[str, str]) -> type[Self]:
        params = Params(cls.parameters, given, lenient=True)
        return cls.declare(instance, **cls._common_facts(params), **cls.facts_from(params))

    @classmethod
    def fact_parameters(cls, inherited: dict[str, Parameter]) -> tuple[Parameter, ...]:
        """Return the parameters that a built-in service lacks, and those that replace one of its *inherited* ones."""
        raise NotImplementedError

    @classmethod
    def facts_from(cls, params: Params) -> dict[str, object]:
        """Return the class attributes that *params* describe. This reverses :meth:`resource_parameters`."""
        raise NotImplementedError

    @classmethod
    def _common_parameters(cls, inherited: dict[str, Parameter]) -> tuple[Parameter, ...]:
        return (
            Parameter(
                "project",
                default=cls.project,
                required=True,
                check=_account_problem,
                shortdesc="OpenStack project",
                longdesc="The project, such as barbican. It names the account and the directories of the service.",
            ),
            inherited["unit"].replace(required=True, check=_unit_problem),
            inherited["user"].replace(
                check=_account_problem, longdesc="The system user that the service runs as. It must not be root."
            ),
            Parameter(
                "database_sections",
                default="database",
                reloadable=True,
                shortdesc="Sections that name a database",
                longdesc="The sections of the configuration whose option 'connection' names a database that the "
                f"service needs, separated by spaces, or '{NO_DATABASE}'. It is not restarted while one is down.",
            ),
        )

    @classmethod
    def _common_facts(cls, params: Params) -> dict[str, object]:
        sections = params.text("database_sections").lower().split()
        return {
            "project": params.text("project") or ANY_PROJECT,
            "default_unit": params.text("unit").removesuffix(".service") or ANY_UNIT,
            "database_sections": tuple(section for section in sections if section != NO_DATABASE),
        }

    @classmethod
    def common_resource_parameters(cls) -> dict[str, str]:
        """Return the part of :meth:`resource_parameters` that both generic agents have."""
        given = {"project": cls.project, "unit": f"{cls.default_unit}.service"}
        if cls.config_name:
            given["config"] = f"/etc/{cls.project}/{cls.config_name}"
        if cls.database_sections != ("database",):
            given["database_sections"] = " ".join(cls.database_sections) or NO_DATABASE
        return given

    def validate_declaration(self) -> None:
        self.require_unprivileged_user()

    def require_unprivileged_user(self) -> None:
        """Raise OcfError unless the parameter ``user`` names an account other than root."""
        user = self.params.text("user")
        uid = self.host.user_id(user)
        if uid is None:
            raise OcfError(ERR_INSTALLED, f"There is no user {user}: install the service, or set parameter user")
        if uid == 0:
            raise OcfError(ERR_ARGS, f"User {user} has the id of root: give the service an account of its own")


def _without_derived_default(parameter: Parameter) -> Parameter:
    """Move a default that depends on other parameters into the description, so that no tool takes it literally."""
    default = parameter.default or ""
    if parameter.required:
        return parameter.replace(default=None)
    if ANY_PROJECT in default or ANY_UNIT in default:
        return parameter.replace(default=None, longdesc=f"{parameter.longdesc} The default is {default}.")
    return parameter
