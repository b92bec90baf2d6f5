"""Which files of a lab's site count as secrets."""

from quorate.lab.cluster.secrets import Secrets


def test_counters_and_markers_are_no_secrets() -> None:
    files = {".format": b"1\n", "node-ids/n1": b"1\n", "rabbitmq-version-unknown": b"", "amqp-password": b"hidden\n"}
    assert Secrets(files).values() == ("hidden",)
