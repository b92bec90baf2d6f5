"""The keys with which a topology declares a service that has no agent of its own.

The values end up in file names, SQL, configuration files and command lines, so each has a narrow pattern.
"""

from __future__ import annotations

from quorate.agents.openstack.generic_api import OpenstackApi
from quorate.agents.openstack.generic_daemon import OpenstackDaemon
from quorate.cib.pacemaker.options import FLAG, Kind
from quorate.cib.topology.shape import Key, Scalar, Sequence, Table

NAME = r"[a-z][a-z0-9_-]{0,47}"
_FILE = r"[A-Za-z0-9][A-Za-z0-9_.-]*"
_URL_PATH = r"[A-Za-z0-9_./?&=-]*"
SECTION = r"[A-Za-z][A-Za-z0-9_:-]*"
NO_CATALOG = "none"

_UNIT = Kind("the name of a systemd service, such as barbican-api", r"[A-Za-z0-9][A-Za-z0-9_@-]*(\.service)?")
_SECTION = Kind("the name of a section, such as database", SECTION)
_OPTION = Kind("SECTION.OPTION, such as DEFAULT.workers", rf"{SECTION}\.[a-z][a-z0-9_]*")
_WORDS = r"[A-Za-z0-9_./:=,@+ -]*"
SETTING = Scalar(("string", "number", "boolean"), pattern="[ -~]*")

_COMMON = {
    "project": Key(
        Kind("up to 24 lower-case letters and digits, such as barbican", r"[a-z][a-z0-9]{0,23}"),
        "Names the account, the directory in /etc, the database and the Keystone user.",
        required=True,
    ),
    "packages": Key(
        Sequence(Kind("the name of a Debian package", r"[a-z0-9][a-z0-9+.-]*[a-z0-9]")),
        "The Debian packages to install.",
        required=True,
    ),
    "unit": Key(_UNIT, "The systemd unit of the package. Default: the name of the service."),
    "other_units": Key(Sequence(_UNIT), "Further units of the packages, which must not start at boot."),
    "binary": Key(
        Kind("the absolute path of a program", rf"(/{_FILE})+"),
        "The program that the unit runs. Default: uWSGI for an API, and /usr/bin/UNIT for a daemon.",
    ),
    "config_name": Key(Kind("a file name without a directory", _FILE), "In /etc/PROJECT. Default: PROJECT.conf."),
    "database_sections": Key(Sequence(_SECTION), "The sections that name a database. Default: [database]."),
    "migrations": Key(
        Sequence(Kind("one command with its arguments, without quotes or other shell syntax", f"[a-z/]{_WORDS}")),
        "Commands that create the schema, as the service's account. One service of the project must have this key.",
    ),
    "uses_broker": Key(FLAG, "Whether the service gets a transport_url. Default: true."),
    "workers_option": Key(_OPTION, "The option for the number of workers, if the service forks them itself."),
    "settings": Key(
        Table(Table(SETTING)), "Options by section. A value may contain {address}, {public_url} and {database_url}."
    ),
    "login_sections": Key(Sequence(_SECTION), "Sections that get the project's Keystone login."),
    "shared_secrets": Key(Sequence(_OPTION), "Options that get a generated key, which is the same on all nodes."),
}
_API = {
    "port": Key(Kind("a port from 1024 to 65535", r"[1-9][0-9]{0,4}"), "The API's own TCP port.", required=True),
    "catalog_type": Key(
        Kind("a service type such as key-manager, or none", r"[a-z][a-z0-9_-]*"),
        f"The type in Keystone's catalog, or `{NO_CATALOG}` for no entry.",
        required=True,
    ),
    "catalog_path": Key(
        Kind("a path such as /v1 or /v2/%(project_id)s", rf"(/({_FILE}|%\((project|tenant)_id\)s))+"),
        "The path of the endpoints. Default: none.",
    ),
    "health_path": Key(
        Kind("a path that begins with '/'", f"/{_URL_PATH}"), "Answers without a token or a database. Default: /."
    ),
    "protected_path": Key(
        Kind("a path such as /v1/secrets?limit=1", f"/?[A-Za-z0-9]{_URL_PATH}"),
        "A cheap request that needs a token and reads the database. It is the readiness check.",
    ),
    "listen_options": Key(Sequence(_OPTION), "With a binary other than uWSGI: the options for its address and port."),
}
_DAEMON = {
    "options": Key(Kind("one string of options, without shell syntax", f"-{_WORDS}"), "Options for the binary."),
    "lacks_unit": Key(FLAG, "Whether the package has only an init script, so that a unit must be rendered."),
    "topic": Key(Kind("an RPC topic, such as central", _FILE), "The monitor sends a ping to the queue TOPIC.HOST."),
    "uses_broker_when_idle": Key(FLAG, "Without a topic: whether it is always connected to a broker. Default: true."),
}
FACTS = {OpenstackApi.name: _COMMON | _API, OpenstackDaemon.name: _COMMON | _DAEMON}
"""The keys of a declaration, by its generic agent."""
