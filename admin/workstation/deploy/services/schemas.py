"""Create the OpenStack schemas, Keystone's administrator, and Nova's cells. Each operation can be repeated."""

from __future__ import annotations

import re
import shlex
import threading
from collections.abc import Callable, Collection, Mapping

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cluster.pacemaker import Pacemaker
from quorate.admin.workstation.deploy.nodes import machines
from quorate.admin.workstation.deploy.services import keystone, ndb_schemas
from quorate.admin.workstation.nodeconfig import database, declarations
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import LOOPBACK, Deployed, Site
from quorate.lib.cluster.parallel import call_each

# A template URL for Nova's cells. Nova fills in the fields from its own configuration, so the cells follow a change of
# the passwords. See https://docs.openstack.org/nova/latest/admin/cells.html#template-urls-in-cell-mappings. The
# template also reproduces a URL with several hosts, in which Nova takes all up to the last "@" for the login.
_SERVER = "{scheme}://{username}:{password}@{hostname}:{port}"
_CELL_DATABASES = {"cell0": "nova_cell0", "cell1": "{path}"}


def _for_each(migrate: Callable[[str], None], names: Collection[str]) -> None:
    """Call *migrate* for each project in *names*, three at a time.

    Each migration waits for half of its time, but more than three would overload the node.
    """
    slots = threading.Semaphore(3)

    def in_turn(name: str) -> None:
        with slots:
            migrate(name)

    call_each(in_turn, names)


def _with_fragments(words: list[str], config: str) -> list[str]:
    """Return a command from the topology, with the directory of the rendered options added after the file *config*.

    Without the directory, the file would override the rendered options. A command that does not name *config* is
    unchanged: it finds the file and the directory by itself, and may not accept such options.
    """
    for index, word in enumerate(words):
        if word == f"--config-file={config}" or words[index - 1 : index + 1] == ["--config-file", config]:
            return [*words[: index + 1], f"--config-dir={config}.d", *words[index + 1 :]]
    return words


class Schemas:
    """The databases of the projects in *site*. Each command runs on the first node of one of the project's services."""

    def __init__(self, pacemaker: Pacemaker, site: Site, secrets: Secrets) -> None:
        self._pacemaker = pacemaker
        self._cluster = pacemaker.cluster
        self._site = site
        self._secrets = secrets

    def create(self, names: Collection[str]) -> None:
        """Create the schemas of the projects *names*. Their databases and accounts must exist. Raises Failed."""
        if self._site.database and self._site.database.name == "ndb-sql":
            # A data node can still be restarting after Pacemaker's start has ended. NDB refuses DDL statements until it
            # has finished.
            data_nodes = objects.primitive_of(self._pacemaker.cib(), "ndb-data")
            self._pacemaker.wait_ready("the data nodes to be ready", lambda row: row.resource == data_nodes)
            self._create_in_ndb(names)
            return
        # A state transfer can continue after Pacemaker's start has ended, and a schema change would break the transfer.
        galera = objects.primitive_of(self._pacemaker.cib(), "galera")
        self._pacemaker.wait_ready("the database to be ready", lambda row: row.resource == galera)
        for node in dict.fromkeys(map(self._node, names)):
            self._wait_for_proxy(node)
        _for_each(lambda project: self._migrate(project, self._node(project), {}), names)

    def reset_admin(self) -> None:
        """Give Keystone's user ``admin`` the site's password, as ``keystone-manage bootstrap`` does. Raises Failed."""
        node = self._node("keystone")
        self._wait_for_proxy(node)
        env = {"OS_BOOTSTRAP_PASSWORD": self._secrets.password(keystone.ADMIN_PASSWORD)}
        self._manage("keystone", node, [f"{self._configured('keystone', 'keystone-manage')} bootstrap"], env)

    def update_cells(self) -> None:
        """Make the cells cell0 and cell1 take their URLs from Nova's configuration, if Nova is in the CIB.

        Raises Failed.
        """
        nova = [service.name for service in self._site.services.values() if service.project == "nova"]
        live = self._pacemaker.cib()
        if not any(objects.primitive_of(live, name) for name in nova):
            return
        online = (member.name for member in self._pacemaker.status().nodes if member.online and not member.standby)
        node = next((name for name in online if name in self._service("nova").hosts), self._node("nova"))
        manage = self._configured("nova", "nova-manage")
        listed = self._manage("nova", node, [f"{manage} cell_v2 list_cells"], {})
        # Without --transport-url, cell0 would get the configured URL, which Nova refuses as a duplicate of cell1's.
        commands = [
            f"{manage} cell_v2 update_cell --cell_uuid {uuid} {self._cell_options(name)}"
            + (" --transport-url none:///" if name == "cell0" else "")
            for name, uuid in re.findall(r"\| +(cell[01]) +\| +([0-9a-f-]{36}) ", listed)
        ]
        self._manage("nova", node, commands, {})

    def _service(self, project: str) -> Deployed:
        """Return the service of *project* on whose first node the project's commands run.

        Prefer the service that declares the migrations, because its packages have the migration programs.
        """
        services = [service for service in self._site.services.values() if service.project == project]
        return max(services, key=lambda service: (bool(service.agent.migrations), bool(service.databases)))

    def _node(self, project: str) -> str:
        return projects.first_node(self._site, self._service(project)).name

    def _wait_for_proxy(self, node: str) -> None:
        """Wait until the HAProxy on *node* forwards database connections.

        HAProxy closes every connection until its health check has logged in.
        """
        if self._site.database and node in self._site.proxy_hosts:
            address = (LOOPBACK, self._site.proxied[self._site.database.name])
            argv = ["python3", "-c", f"import socket; exit(not socket.create_connection({address}, 3).recv(1))"]

            def problems() -> list[str]:
                if self._cluster.exec(node, argv, check=False).rc:
                    return [f"HAProxy on {node} has no database server"]
                return []

            self._pacemaker.wait("the database", problems)

    def _configured(self, project: str, program: str) -> str:
        """Return the start of a shell command in which *program* reads the same configuration as the services."""
        config = self._service(project).parameters["config"]
        return shlex.join([program, f"--config-file={config}", f"--config-dir={config}.d"])

    def _migrations(self, project: str) -> list[str]:
        """Return the declared migrations as shell commands, in which every word is quoted."""
        commands = []
        for agent in declarations.of_project(self._site, project):
            for words in map(shlex.split, agent.migrations):
                if agent.generic_type:
                    commands.append(shlex.join(_with_fragments(words, self._service(project).parameters["config"])))
                else:
                    commands.append(f"{self._configured(project, words[0])} {shlex.join(words[1:])}")
        return list(dict.fromkeys(commands))

    def _migrate(self, project: str, node: str, env: Mapping[str, str]) -> None:
        commands = self._migrations(project)
        if project == "keystone":
            urls = projects.catalog(self._site)["keystone"].items()
            options = " ".join(f"--bootstrap-{interface}-url {shlex.quote(url)}" for interface, url in urls)
            manage = self._configured(project, "keystone-manage")
            commands.append(f"{manage} bootstrap --bootstrap-region-id {projects.REGION} {options}")
            env = {**env, "OS_BOOTSTRAP_PASSWORD": self._secrets.password(keystone.ADMIN_PASSWORD)}
        if project == "nova":
            manage = self._configured(project, "nova-manage")
            commands += [
                f"{manage} cell_v2 map_cell0 {self._cell_options('cell0')}",
                f"{manage} cell_v2 list_cells | grep -q ' cell1 ' || "
                f"{manage} cell_v2 create_cell --name cell1 {self._cell_options('cell1')}",
                f"{manage} db sync",
            ]
        self._manage(project, node, commands, env)

    def _cell_options(self, name: str) -> str:
        options = ["--database_connection", f"{_SERVER}/{_CELL_DATABASES[name]}?{{query}}"]
        if name != "cell0":
            options += ["--transport-url", f"{_SERVER}/{{path}}"]
        return shlex.join(options)

    def _manage(self, project: str, node: str, commands: list[str], env: Mapping[str, str]) -> str:
        """Run the shell *commands* as the project's user, with the variables *env*, and return their output."""
        if not commands:
            return ""
        program = shlex.split(commands[0])[0]
        variables = {}
        for name, value in env.items():
            valid_name = re.sub(r"\W", "_", name)
            variables[valid_name] = value
            if valid_name != name:
                # A shell cannot set a variable for a section such as storage:sqlalchemy. With -S, env copies the value
                # itself, which keeps it off the command line.
                assignment = shlex.quote(f"{name}=${{{valid_name}}}")
                commands = [f"env -S {assignment} {command}" for command in commands]
        script = "\n".join(["cd /", *commands])
        argv = ["runuser", "-u", self._service(project).parameters["user"], "--", "sh", "-ec", script]
        return machines.run_to_completion(self._cluster, node, argv, program, variables)

    def _create_in_ndb(self, names: Collection[str]) -> None:
        assert self._site.database is not None
        node = projects.first_node(self._site, self._site.database).name
        owned = database.databases(self._site)
        empty = [
            name
            for project in names
            for name in sorted(owned[project])
            if not ndb_schemas.has_tables(self._cluster, node, name)
        ]
        missing = [project for project in names if owned[project].intersection(empty)]
        if not missing:
            return
        databases = [name for project in missing for name in owned[project]]
        loading = threading.Lock()
        with ndb_schemas.temporary_server(
            self._cluster, node, databases, self._site.database.parameters["user"]
        ) as url:

            def migrate(project: str) -> None:
                # Pass the options as environment variables, which oslo.config prefers to its files.
                env = {
                    f"OS_{section}__{option}".upper(): f"{url}{name}?charset=utf8"
                    for (section, option), name in declarations.database_options(self._site, project).items()
                }
                self._migrate(project, node, env)
                tables = {name: ndb_schemas.read(self._cluster, node, name) for name in empty if name in owned[project]}
                # Load one project at a time, because NDB changes one table at a time. Other projects migrate in the
                # meantime.
                with loading:
                    ndb_schemas.load(self._cluster, node, tables)

            _for_each(migrate, missing)
