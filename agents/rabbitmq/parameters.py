"""What a RabbitMQ resource can be told."""

from __future__ import annotations

from quorate.agents.common.clustered import PEERS, absent_node_timeout_parameter, disconnection_timeout_parameter
from quorate.lib.ocf.declare import Parameter

UNSET = "unset"

PARAMETERS = (
    PEERS,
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
        shortdesc="Home folder",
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
        longdesc="The TCP port of AMQP.",
        unique_group="address",
        minimum=1,
        maximum=65535,
    ),
    Parameter(
        "distribution_port",
        "integer",
        "25672",
        shortdesc="Cluster port",
        minimum=1,
        maximum=65535,
        longdesc="The TCP port the brokers talk to each other on, the same on all nodes.",
    ),
    Parameter(
        "mirror",
        "select",
        "all",
        choices=("all", "exactly", "none"),
        shortdesc="Mirror classic queues",
        longdesc="'all' sets a policy that mirrors classic queues on every node, 'exactly' on as many nodes as "
        "mirror_count says (RabbitMQ before 4.0; later releases have no mirrored queues, and ignore it); 'none' sets "
        "no policy: for quorum queues, which replicate by themselves.",
        reloadable=True,
    ),
    Parameter(
        "mirror_count",
        "integer",
        "2",
        shortdesc="Copies of a mirrored queue",
        longdesc="With mirror=exactly: on how many nodes a queue has a copy, the first included.",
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
        shortdesc="When a new mirror gets what the queue holds",
        longdesc="'automatic': at once, for which the queue stands still; 'manual': only when an operator says so, and "
        "until then the new mirror is no copy of the messages that were there before it.",
        reloadable=True,
    ),
    Parameter(
        "mirror_pattern",
        default=r"^(?!amq\.)(?!reply_)(?!.*_fanout_).*",
        shortdesc="Names of mirrored queues",
        longdesc="A regular expression over queue names. The default leaves out the server's own queues and "
        "OpenStack's reply and fanout queues, which live as short as their one consumer.",
        reloadable=True,
    ),
    Parameter(
        "vhosts",
        default="/",
        shortdesc="Virtual hosts",
        longdesc="The virtual hosts, separated by blanks, that get the mirroring policy and the default queue type. "
        "None is made here.",
        reloadable=True,
    ),
    Parameter(
        "default_queue_type",
        "select",
        UNSET,
        choices=(UNSET, "classic", "quorum"),
        shortdesc="Type of queues that name none",
        longdesc="The type of a durable queue that is declared without one. Queues that exist keep theirs. With "
        "'unset' nothing is set. Needs RabbitMQ 3.11 or later: 3.10 sets it only when a virtual host is made, and the "
        "monitor at check level 20 says so.",
        reloadable=True,
    ),
    Parameter(
        "partition_handling",
        "select",
        "pause_minority",
        choices=("pause_minority", "autoheal", "ignore"),
        shortdesc="What a broker does in a partition",
        longdesc="Given to the broker at its start, for what its own configuration files do not say: where they set "
        "cluster_partition_handling, they win. 'pause_minority' stops serving on the side that has no majority and "
        "loses nothing; 'autoheal' serves on both sides and then restarts the one with fewer clients, whose messages "
        "since the partition are gone; 'ignore' leaves the brokers divided. A change needs a restart of the brokers.",
    ),
    absent_node_timeout_parameter(
        "After a total outage the brokers wait for every member that may have been the last to run. One whose "
        "node is not in Pacemaker's cluster is waited for as long as this. Then the others forget it and go on, in a "
        "partition with quorum, beginning with the one whose data were written last, and the log says so. A queue that "
        "was on the absent node alone is gone for the cluster; the node's data are kept, and it joins anew when it "
        "comes back. 0 waits for ever."
    ),
    disconnection_timeout_parameter(
        "pause_timeout",
        "Patience with a broker that pauses",
        "A broker that pauses itself, because it does not see most of the others (partition_handling), goes on by "
        "itself when they are back. It is reported as degraded for this long, and for twice as long while most of them "
        "boot; then as failed.",
    ),
    Parameter(
        "stop_sync_timeout",
        "time",
        "20s",
        shortdesc="Patience of a planned stop",
        longdesc="How long the stop of a broker that serves, while others run, waits until no queue needs it: until "
        "quorum queues would keep a majority without it and mirrored queues have a synchronised copy elsewhere. Never "
        "more than 30 % of the stop's time; 0 is no wait.",
        minimum=0,
        maximum=600,
        safest="600s",
        reloadable=True,
    ),
    Parameter(
        "credentials_file",
        default="",
        shortdesc="Login of the monitor",
        longdesc="A file, readable by root (and its group) alone, with the lines 'username = ...', 'password = ...' "
        "and, for another virtual host than '/', 'vhost = ...': with it the monitor at check level 10 publishes a "
        "message to a queue of its own and gets it back. Needs python3-pika.",
        reloadable=True,
    ),
    Parameter(
        "definitions",
        default="",
        shortdesc="Definitions file",
        longdesc="A file in RabbitMQ's own format (users with password hashes, virtual hosts, permissions, policies; "
        "'rabbitmqctl export_definitions' writes one), readable by root (and its group) alone and the same on all "
        "nodes. It is imported when a node has begun a new data directory, and whenever the file changes: at a start, "
        "a reload, and by the monitor at check level 20. When it names an administrator and not 'guest', the user "
        "'guest' that every new broker is born with is deleted. A node founds no cluster without a usable file; a "
        "broker with data starts all the same.",
        reloadable=True,
    ),
    Parameter(
        "tls_port",
        "integer",
        "0",
        shortdesc="Port of AMQP over TLS",
        longdesc="The TCP port of AMQP over TLS where RabbitMQ's own configuration has such a listener: the monitor "
        "greets it too, at check level 10, and looks for certificates about to expire at level 20; 0 is none.",
        minimum=0,
        maximum=65535,
        reloadable=True,
    ),
    Parameter(
        "certificate_days",
        "integer",
        "14",
        shortdesc="Days before a certificate's end",
        longdesc="With tls_port: so many days before a certificate of the broker expires the monitor at check level "
        "20 begins to say so.",
        minimum=1,
        maximum=3650,
        reloadable=True,
    ),
    Parameter(
        "check_timeout",
        "time",
        "5s",
        shortdesc="Monitor's patience",
        minimum=1,
        maximum=300,
        longdesc="How long the monitor waits for the broker's greeting before it calls the broker hung.",
        reloadable=True,
    ),
    Parameter(
        "log",
        default="/var/log/rabbitmq/{nodename}@{node}.log",
        shortdesc="Log file",
        longdesc="The broker's log, quoted when a start fails, and read for whether the broker waits for a peer; "
        "{nodename} and {node} stand for the parts of the Erlang node name before and after the '@'.",
        reloadable=True,
    ),
)
