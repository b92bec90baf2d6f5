"""Clients that know nothing of Quorate. Each writes numbers in a thread, and reads them back at the end."""

from __future__ import annotations

import itertools
import secrets
import ssl
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import openstack
import pika
import pymysql
import yaml


class Client:
    """Attributes: *acknowledged* maps each number to the time of its success, and *errors* has the failed attempts."""

    pause = 0.2

    def __init__(self) -> None:
        self.name = f"client_{secrets.token_hex(4)}"
        self.acknowledged: dict[int, float] = {}
        self.errors: list[str] = []

    def write(self, number: int) -> None:
        raise NotImplementedError

    def read(self) -> set[int]:
        raise NotImplementedError

    def run(self, done: threading.Event) -> None:
        for number in itertools.count():
            try:
                self.write(number)
                self.acknowledged[number] = time.monotonic()
            except Exception as error:
                self.errors.append(f"{time.strftime('%T')} {type(error).__name__}: {error}"[:200])
            if done.wait(self.pause):
                return

    def wait_for_successes(self, count: int, timeout: float = 60.0) -> None:
        """Wait for *count* further writes with no error between them."""
        deadline = time.monotonic() + timeout
        writes = len(self.acknowledged)
        errors = len(self.errors)
        while len(self.acknowledged) < writes + count:
            assert time.monotonic() < deadline, self.errors[-3:]
            if len(self.errors) > errors:
                writes = len(self.acknowledged)
                errors = len(self.errors)
            time.sleep(0.1)

    @property
    def longest_gap(self) -> float:
        return max(later - earlier for earlier, later in itertools.pairwise(self.acknowledged.values()))


class ApiClient(Client):
    """Creates flavors through the catalog, and logs in again for every fifth one. It reads only *clouds*."""

    pause = 0.5

    def __init__(self, clouds: Path, timeout: float = 20) -> None:
        super().__init__()
        self._settings = yaml.safe_load(clouds.read_text())["clouds"]["admin"] | {"api_timeout": timeout}
        self._cloud = self.connect()

    def connect(self) -> Any:
        cloud = openstack.connect(load_yaml_config=False, load_envvars=False, **self._settings)
        cloud.session.session.trust_env = False
        return cloud

    def write(self, number: int) -> None:
        if number % 5 == 0:
            self._cloud.close()
            self._cloud = self.connect()
        self._cloud.compute.create_flavor(name=f"{self.name}-{number}", ram=64, vcpus=1, disk=1)
        if number % 5 == 1:
            # This reads the cells' databases, whose passwords are in Nova's cell mappings.
            list(self._cloud.compute.servers(all_projects=True))

    def read(self) -> set[int]:
        names = (each.name.partition("-") for each in self._cloud.compute.flavors(details=False))
        return {int(number) for prefix, _, number in names if prefix == self.name}


class _Reconnecting(Client):
    """Goes to the next of *addresses* after an error. With a *ca_file*, it uses TLS."""

    def __init__(self, addresses: Sequence[str], user: str, password: str, ca_file: Path | None = None) -> None:
        super().__init__()
        self._tls = ssl.create_default_context(cafile=ca_file) if ca_file else None
        self._addresses = itertools.cycle(addresses)
        self._user = user
        self._password = password
        self._open: Any = None

    def connect(self, address: str) -> Any:
        raise NotImplementedError

    @contextmanager
    def session(self) -> Iterator[Any]:
        try:
            self._open = self._open or self.connect(next(self._addresses))
            yield self._open
        except Exception:
            with suppress(Exception):
                self._open.close()
            self._open = None
            raise


class SqlClient(_Reconnecting):
    """Inserts into the database that is named like its user."""

    def connect(self, address: str) -> Any:
        login = {"user": self._user, "password": self._password, "database": self._user, "ssl": self._tls}
        connection = pymysql.connect(host=address, autocommit=True, connect_timeout=3, read_timeout=10, **login)
        connection.cursor().execute(f"CREATE TABLE IF NOT EXISTS {self.name} (number INT PRIMARY KEY)")
        return connection

    def write(self, number: int) -> None:
        with self.session() as connection:
            connection.cursor().execute(f"INSERT INTO {self.name} VALUES ({number})")

    def read(self) -> set[int]:
        with self.session() as connection, connection.cursor() as cursor:
            cursor.execute(f"SELECT number FROM {self.name}")
            return {row[0] for row in cursor.fetchall()}


class QueueClient(_Reconnecting):
    """Publishes to a quorum queue, with confirms."""

    def connect(self, address: str) -> Any:
        login = pika.PlainCredentials(self._user, self._password)
        tls = pika.SSLOptions(self._tls, address) if self._tls else None
        parameters = pika.ConnectionParameters(
            address, credentials=login, heartbeat=10, socket_timeout=3, ssl_options=tls
        )
        channel = pika.BlockingConnection(parameters).channel()
        channel.queue_declare(self.name, durable=True, arguments={"x-queue-type": "quorum"})
        channel.confirm_delivery()
        return channel

    def write(self, number: int) -> None:
        with self.session() as channel:
            channel.basic_publish("", self.name, b"%d" % number, pika.BasicProperties(delivery_mode=2), mandatory=True)

    def read(self) -> set[int]:
        with self.session() as channel:
            messages = itertools.takewhile(lambda each: each[0], channel.consume(self.name, True, inactivity_timeout=3))
            return {int(body) for _, _, body in messages}


@contextmanager
def under_load(*clients: Client, max_gap: float = 30.0) -> Iterator[None]:
    """Run *clients* during the block. They must work at its end, and nothing that was acknowledged may be missing."""
    done = threading.Event()
    threads = [threading.Thread(target=client.run, args=(done,), daemon=True) for client in clients]
    for thread in threads:
        thread.start()
    try:
        for client in clients:
            client.wait_for_successes(3)
        yield
        for client in clients:
            client.wait_for_successes(5)
    finally:
        done.set()
        for thread in threads:
            thread.join(60)
    for client in clients:
        lost = client.acknowledged.keys() - client.read()
        figures = f"{len(client.acknowledged)} acknowledged, {len(lost)} lost, {len(client.errors)} failed"
        print(
            f"{type(client).__name__}: {figures}, longest gap {client.longest_gap:.1f} s", *client.errors[:6], sep="\n"
        )
        assert not lost
        assert client.longest_gap < max_gap
