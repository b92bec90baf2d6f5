"""The parameters of the RabbitMQ agent."""

from __future__ import annotations

from quorate.agents.common.clustered import (
    PEERS,
    disconnection_timeout_parameter,
)
from quorate.agents.common.parameters import CERTIFICATE_DAYS, READINESS_TIMEOUT, supervision_parameters
from quorate.lib.ocf.declare import Parameter

UNSET = "unset"
# Seconds. A boot with the queues of 1300 hypervisors has taken up to 213 s on two cores.
BACKGROUND_BOOT_TIMEOUT = 900

PARAMETERS = (
    PEERS,
    *supervision_parameters("rabbitmq-server.service"),
    Parameter(
        "binary",
        default="/usr/lib/rabbitmq/bin/rabbitmq-server",
        shortdesc="Server program",
        longdesc="RabbitMQ's own start script (not the wrapper in /usr/sbin, which changes user again).",
    ),
    Parameter("ctl", default="/usr/sbin/rabbitmqctl", shortdesc="Control program", longdesc="The rabbitmqctl program."),
    Parameter("user", default="rabbitmq", shortdesc="User", longdesc="The system user that the broker runs as."),
    Parameter(
        "home",
        default="/var/lib/rabbitmq",
        shortdesc="Home directory",
        unique_group="home",
        longdesc="The broker's home directory, with the Erlang cookie and the agent's state files. It does not move "
        "the database: set MNESIA_BASE or MNESIA_DIR in rabbitmq-env.conf for that.",
    ),
    Parameter(
        "nodename",
        default="rabbit",
        shortdesc="First part of the Erlang node name",
        longdesc="The node name is NODENAME from rabbitmq-env.conf, by default 'rabbit@HOSTNAME'. A value other than "
        "'rabbit' replaces the part before the '@', unless that file sets RABBITMQ_NODENAME.",
    ),
    Parameter(
        "port",
        "integer",
        "5672",
        shortdesc="AMQP port",
        longdesc="The TCP port of the AMQP listener.",
        unique_group="address",
        minimum=1,
        maximum=65535,
    ),
    Parameter(
        "distribution_port",
        "integer",
        "25672",
        shortdesc="Erlang distribution port",
        minimum=1,
        maximum=65535,
        longdesc="The TCP port for communication between brokers. It must be the same on all nodes.",
    ),
    Parameter(
        "mirror",
        "select",
        "all",
        choices=("all", "exactly", "none"),
        shortdesc="Mirror classic queues",
        longdesc="'all' sets a policy that mirrors classic queues to every node, 'exactly' to mirror_count nodes. "
        "'none' sets no policy: use it with quorum queues. Has no effect on RabbitMQ 4.0 and later, which do not "
        "support mirroring.",
        reloadable=True,
    ),
    Parameter(
        "mirror_count",
        "integer",
        "2",
        shortdesc="Replicas per mirrored queue",
        longdesc="With mirror=exactly, the number of replicas of each queue, including the leader (ha-params).",
        minimum=2,
        maximum=99,
        safest="99",
        reloadable=True,
    ),
    Parameter(
        "mirror_sync",
        "select",
        "automatic",
        choices=("automatic", "manual"),
        shortdesc="Mirror synchronisation mode",
        longdesc="The policy's ha-sync-mode. 'automatic' synchronises a new mirror immediately, which blocks the queue "
        "meanwhile. With 'manual', a new mirror lacks older messages until you run 'rabbitmqctl sync_queue'.",
        reloadable=True,
    ),
    Parameter(
        "mirror_pattern",
        default=r"^(?!amq\.).*",
        shortdesc="Names of mirrored queues",
        longdesc="A regular expression that selects the queues to mirror. The default excludes only server-named "
        "queues. A queue without mirrors loses its messages with its broker, and delays the failover.",
        reloadable=True,
    ),
    Parameter(
        "notification_limit",
        "integer",
        "0",
        shortdesc="Most messages in a notification queue",
        longdesc="The max-length of the queues notifications.* and versioned_notifications.*, beyond which RabbitMQ "
        "drops their oldest messages. With 0, nothing is dropped, and a backlog grows on disk until an alarm "
        "blocks all publishers. The limit is an operator policy. It is not set while a queue has more messages.",
        minimum=0,
        maximum=1_000_000_000,
        safest="0",
        reloadable=True,
    ),
    Parameter(
        "vhosts",
        default="/",
        shortdesc="Virtual hosts",
        longdesc="Space-separated virtual hosts to which the policies and the default queue type are applied. "
        "This parameter does not create them.",
        reloadable=True,
    ),
    Parameter(
        "default_queue_type",
        "select",
        UNSET,
        choices=(UNSET, "classic", "quorum"),
        shortdesc="Default queue type",
        longdesc="The type of durable queues that are declared without one. Existing queues are not changed. 'unset' "
        "leaves the setting alone. Requires RabbitMQ 3.11 or later: 3.10 can set it only when a virtual host is "
        "created, and the depth-20 monitor reports any difference.",
        reloadable=True,
    ),
    Parameter(
        "partition_handling",
        "select",
        "pause_minority",
        choices=("pause_minority", "autoheal", "ignore"),
        shortdesc="Partition handling mode",
        longdesc="The value of cluster_partition_handling, unless RabbitMQ's configuration files set it. "
        "'pause_minority' stops serving on the minority side and loses nothing. 'autoheal' serves on both sides, then "
        "restarts the side with fewer clients and loses the messages it accepted meanwhile. 'ignore' leaves the "
        "cluster partitioned. Changing it requires a restart of the brokers.",
    ),
    Parameter(
        "inject_code",
        "boolean",
        "true",
        shortdesc="Run the agent's Erlang code in the broker",
        longdesc="The agent runs its own Erlang code in the broker. That code keeps a RabbitMQ 3 broker in the "
        "minority from confirming messages that are then lost, shortens the boot, unblocks mirror synchronisation, "
        "flushes new queues to disk, checks and corrects the log references of quorum queues, keeps reconnecting "
        "clients from starving a failover, and cancels orphaned consumers. With 'false', the agent uses only "
        "RabbitMQ's documented commands, and none of this is done. Changing it restarts the brokers.",
    ),
    disconnection_timeout_parameter(
        "pause_timeout",
        "Time a broker may stay paused",
        "How long a broker that is paused by partition handling is reported as degraded before its monitor fails. "
        "The broker resumes by itself when it can reach a majority. This timeout is doubled while a majority of the "
        "brokers is paused or booting.",
    ),
    Parameter(
        "transfer_wait",
        "time",
        "30s",
        shortdesc="Time that a start waits for the queue replicas",
        minimum=0,
        maximum=86400,
        longdesc="A returning broker restores all its queue replicas before it accepts clients, and Pacemaker recovers "
        "no other resource while a start runs. So if a majority of the brokers serves, the start returns this long "
        "after the broker has rejoined them. The monitor then reports degraded until the boot ends, for at most "
        f"{BACKGROUND_BOOT_TIMEOUT // 60} minutes.",
        reloadable=True,
    ),
    Parameter(
        "client_wait",
        "time",
        "60s",
        shortdesc="Longest time that a failed broker waits for its clients to move",
        longdesc="A booting broker slows down the clients that move to the other brokers. So a broker that fails with "
        "400 or more connections stays stopped for one second per 20 connections, and at most for this time. It waits "
        "only while a majority of the brokers serves. 0 disables the wait.",
        minimum=0,
        maximum=120,
        reloadable=True,
    ),
    Parameter(
        "stop_sync_timeout",
        "time",
        "20s",
        shortdesc="Time to wait for replicas before stopping",
        longdesc="How long the stop of a healthy broker waits until quorum queues would keep their quorum without it, "
        "and mirrored queues have a synchronised mirror elsewhere. Applies only while other brokers are running, and "
        "is limited to 30% of the stop timeout. 0 disables the wait.",
        minimum=0,
        maximum=600,
        safest="600s",
        reloadable=True,
    ),
    Parameter(
        "credentials_file",
        default="",
        shortdesc="Monitor credentials file",
        longdesc="A file with the lines 'username = ...', 'password = ...' and optionally 'vhost = ...' (default '/'), "
        "readable only by root and its group. If set, monitors at depth 10 and above publish a test message to a "
        "temporary queue and read it back. The sentinel's queue is replicated. The line 'queue_type = classic' or "
        "'queue_type = quorum' sets its type, which otherwise follows RabbitMQ's version and default_queue_type.",
        reloadable=True,
    ),
    Parameter(
        "tls_port",
        "integer",
        "0",
        shortdesc="AMQP TLS port",
        longdesc="The port of a TLS listener defined in RabbitMQ's configuration. The monitor checks its handshake at "
        "depth 10. 0 disables that check.",
        minimum=0,
        maximum=65535,
        reloadable=True,
    ),
    CERTIFICATE_DAYS,
    READINESS_TIMEOUT,
    Parameter(
        "check_timeout",
        "time",
        "5s",
        shortdesc="Health check timeout",
        minimum=1,
        maximum=300,
        longdesc="How long the monitor waits for the AMQP handshake before it considers the broker hung.",
        reloadable=True,
    ),
    Parameter(
        "log",
        default="/var/log/rabbitmq/{nodename}@{node}.log",
        shortdesc="Log file",
        longdesc="The broker's log file. The agent reads it to follow the boot, and quotes it if a start fails. "
        "{nodename} and {node} stand for the parts of the Erlang node name before and after the '@'.",
        reloadable=True,
    ),
)
