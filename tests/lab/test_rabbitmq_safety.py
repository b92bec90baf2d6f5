"""A real broker with its own node name and directory, an operator's policy, clients and damaged state files."""

from __future__ import annotations

import pytest

from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, SUCCESS
from tests.support.lab.release import needs_mirrors
from tests.support.lab.sandbox import Sandbox

pytestmark = pytest.mark.stage("mirrors")

SETUP = """
echo -n cookie | install -o rabbitmq -m 400 /dev/stdin /var/lib/rabbitmq/.erlang.cookie
install -d -o rabbitmq /srv/db
cat > /etc/rabbitmq/rabbitmq-env.conf <<'END'
touch /tmp/sourced-by-$(id -un)
NODENAME=mq@localhost
MNESIA_BASE=/srv/db
SERVER_ADDITIONAL_ERL_ARGS="+S 1:1 +sbwt none"
CTL_ERL_ARGS="+S 1:1 +sbwt none"
END
"""
CLIENTS = """
import os, pika, time
channels = {name: pika.BlockingConnection().channel() for name in ("orphan", "plain", "amq.rabbitmq.reply-to")}
for name, channel in channels.items():
    if "." not in name:
        channel.queue_declare(name, durable=name == "plain", exclusive=name == "orphan")
    channel.basic_consume(name, print, auto_ack=True)
if not os.fork():
    os.closerange(0, 3)
    time.sleep(300)
os._exit(0)
"""
DELETE = 'mnesia:dirty_delete(rabbit_queue, rabbit_misc:r(<<"/">>, queue, <<"orphan">>)).'


@needs_mirrors
def test_data_policies_and_healthy_clients_are_preserved(sandbox: Sandbox) -> None:
    def expect(action: str, rc: int = SUCCESS, depth: int = 0) -> None:
        outcome = sandbox.agent("rabbitmq", action, depth=depth)
        assert outcome.rc == rc, outcome.output

    sandbox.sh(SETUP)
    expect("start")
    sandbox.sh("""rabbitmqctl set_policy ha-all plain '{"dead-letter-exchange":"dlx"}'""")
    assert sandbox.run("python3", "-c", CLIENTS).rc == 0
    # A channel does not count its consumer of direct replies.
    assert sorted(sandbox.sh("rabbitmqctl -s list_channels consumer_count").split()) == ["0", "1", "1"]
    sandbox.sh(f"rabbitmqctl eval '{DELETE}'")
    expect("monitor", depth=10)
    assert sorted(sandbox.sh("rabbitmqctl -s list_channels consumer_count").split()) == ["0", "0", "1"]
    assert sandbox.sh("rabbitmqctl -s list_consumers queue_name") == "plain"
    expect("stop")

    sandbox.sh("truncate -s 0 /srv/db/mq@localhost/{cluster_nodes.config,nodes_running_at_shutdown}")
    expect("start")
    assert sandbox.sh("rabbitmqctl -s list_queues name policy").split() == ["plain", "ha-all"]
    expect("stop")

    sandbox.sh("rm /srv/db/mq@localhost/schema.DAT")
    expect("start", ERR_GENERIC)
    sandbox.sh("sed -i /NODENAME/d /etc/rabbitmq/rabbitmq-env.conf")
    expect("start", ERR_ARGS)
    assert sandbox.sh("ls /tmp/sourced-by-*") == "/tmp/sourced-by-rabbitmq"
