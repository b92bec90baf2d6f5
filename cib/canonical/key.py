"""The key that identifies a setting in the canonical form of a configuration."""

from __future__ import annotations

from dataclasses import KW_ONLY, dataclass, replace
from enum import StrEnum


class Section(StrEnum):
    """The kinds of entry in a configuration. Plans show these values."""

    PROPERTY = "property"
    NODE = "node"
    RESOURCE = "resource"
    CONSTRAINT = "constraint"
    RESOURCE_DEFAULT = "resource default"
    OPERATION_DEFAULT = "operation default"
    FENCING_LEVEL = "fencing level"
    TAG = "tag"
    ALERT = "alert"
    ACL = "acl"
    OTHER = "other"


class SettingKind(StrEnum):
    """The kinds of setting of a resource, node or alert. OF names the resource in a clone or bundle."""

    ATTRIBUTE = "attribute"
    UTILIZATION = "utilization"
    PARAMETER = "parameter"
    META = "meta"
    OPERATION = "operation"
    MEMBERS = "members"
    OF = "of"
    DESCRIPTION = "description"
    BUNDLE = "bundle"
    RECIPIENT = "recipient"
    SELECT = "select"


@dataclass(frozen=True)
class SettingKey:
    """Identifies a setting, such as ``SettingKey(Section.RESOURCE, "galera", SettingKind.PARAMETER, "peers")``.

    Attributes:
        subject: The name of the resource, node, property or other entry. For a constraint, its canonical text.
        part: The kind of setting within the subject, or None for the subject itself.
        name: The name of that setting, such as ``peers`` or ``monitor 10s``. For a fencing level, its index.
        option: The path of a setting within an operation or an alert's recipient, such as ``("timeout",)``.
        condition: The rule under which the setting applies, or an empty string if the setting always applies.
    """

    section: Section
    subject: str
    part: SettingKind | None = None
    name: str | None = None
    _: KW_ONLY
    option: tuple[str, ...] = ()
    condition: str = ""

    def child(self, part: SettingKind, name: str | None = None) -> SettingKey:
        """Return the key of a setting within this resource, node, alert, operation or recipient."""
        if self.part is None:
            return SettingKey(self.section, self.subject, part, name)
        return replace(self, option=_present(part, name))

    @property
    def owners(self) -> set[SettingKey]:
        """The keys of the setting's subject, and of the setting's operation or recipient if it has one."""
        owners = {SettingKey(self.section, self.subject)} if self.part else set()
        if self.option:
            owners.add(SettingKey(self.section, self.subject, self.part, self.name))
        return owners

    @property
    def innermost_name(self) -> str:
        """The name to which the value is assigned, such as that of a parameter or a property."""
        return _present(self.subject, self.part, self.name, *self.option)[-1]

    @property
    def option_path(self) -> tuple[str, ...]:
        """The option and the condition, for display."""
        return (*self.option, f"when {self.condition}") if self.condition else self.option

    @property
    def name_path(self) -> tuple[str, ...]:
        """The name, the option and the condition, for display."""
        return _present(self.name, *self.option_path)

    @property
    def path(self) -> tuple[str, ...]:
        """All fields that are set. In the order of these paths, each owner comes before its settings."""
        return _present(self.section, self.subject, self.part, *self.name_path)


def _present(*fields: str | None) -> tuple[str, ...]:
    return tuple(field for field in fields if field is not None)
