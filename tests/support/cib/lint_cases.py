"""Examples for each lint rule: (a CIB that violates it, a similar CIB that does not)."""

from __future__ import annotations

N3 = "node 1: n1\nnode 2: n2\nnode 3: n3\n"
N2 = "node 1: n1\nnode 2: n2\n"
A = "primitive a ocf:pacemaker:Dummy op monitor interval=10s timeout=20s meta resource-stickiness=100\n"
B = A.replace("primitive a", "primitive b")
C = A.replace("primitive a", "primitive c")
D = A.replace("primitive a", "primitive d")
CLONES = f"{N3}{A}{B}clone ac a meta interleave=true\n"
FENCE = "primitive f stonith:fence_x params pcmk_host_list='n1 n2 n3' op monitor interval=60s\n"
BROKER = "primitive mq rabbitmq-cluster\nclone mq-clone mq"
REMOTE = "primitive r ocf:pacemaker:remote\n"
PROMOTABLE = (
    "primitive a ocf:pacemaker:Stateful op monitor interval=10s role=Promoted op monitor interval=11s role=Unpromoted\n"
)


def with_property(text: str) -> str:
    return f"{N3}{FENCE}{A}property {text}\n"


def device_for_n1(extra: str = "") -> str:
    return f"{N3}primitive f1 stonith:fence_x params pcmk_host_list=n1 op monitor interval=60s\n{extra}"


def xml(resources: str = "", constraints: str = "", config: str = "", **attributes: str) -> str:
    """Return CIB XML, for cases that crmsh text cannot express. *config* is inserted after the constraints."""
    root = {"validate-with": "pacemaker-3.7"} | {name.replace("_", "-"): value for name, value in attributes.items()}
    header = " ".join(f'{name}="{value}"' for name, value in root.items() if value)
    return (
        f'<cib {header}><configuration><crm_config/><nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>'
        f"<resources>{resources}</resources><constraints>{constraints}</constraints>{config}</configuration><status/>"
        "</cib>"
    )


DUMMY = '<primitive id="{}" class="ocf" provider="pacemaker" type="Dummy"/>'
PA, PB = DUMMY.format("a"), DUMMY.format("b")

PAIRS: dict[str, tuple[str, str]] = {
    # fencing
    "fencing-off": (with_property("stonith-enabled=false"), with_property("stonith-enabled=true")),
    "fencing-no-device": (f"{N3}{A}", f"{N3}{A}{FENCE}"),
    "fencing-node-unreachable": (device_for_n1(), f"{N3}{FENCE}"),
    "fencing-device-for-nobody": (f"{N3}{FENCE.replace('n1 n2 n3', 'x1 x2')}", f"{N3}{FENCE}"),
    "fencing-host-unknown": (f"{N3}{FENCE.replace('n3', 'm3')}", f"{N3}{FENCE}"),
    "fencing-level-unknown-device": (f"{N3}{FENCE}fencing_topology n1: f,g", f"{N3}{FENCE}fencing_topology n1: f"),
    "fencing-level-unknown-target": (f"{N3}{FENCE}fencing_topology n9: f", f"{N3}{FENCE}fencing_topology n1: f"),
    "fencing-level-wrong-device": (device_for_n1("fencing_topology n2: f1"), device_for_n1("fencing_topology n1: f1")),
    "fencing-level-twice": (
        f"{N3}{FENCE}"
        'xml <fencing-topology><fencing-level id="x" index="1" target="n1" devices="f"/>'
        '<fencing-level id="y" index="1" target="n1" devices="f"/></fencing-topology>',
        f"{N3}{FENCE}fencing_topology n1: f f",
    ),
    "fencing-devices-without-levels": (
        f"{N3}{FENCE}{FENCE.replace('primitive f', 'primitive g')}",
        f"{N3}{FENCE}{FENCE.replace('primitive f', 'primitive g')}fencing_topology n1: f g n2: f g n3: f g",
    ),
    "fencing-on-its-victim": (device_for_n1(), device_for_n1("location l f1 -inf: n1")),
    "fencing-device-unmonitored": (f"{N3}{FENCE.replace(' op monitor interval=60s', '')}", f"{N3}{FENCE}"),
    "fencing-device-cloned": (f"{N3}{FENCE}clone fc f", f"{N3}{FENCE}"),
    "fencing-device-stopped": (
        f"{N3}{FENCE.replace(' op ', ' meta target-role=Stopped op ')}",
        f"{N3}{FENCE.replace(' op ', ' meta target-role=Started op ')}",
    ),
    "fencing-agent-for-tests": (f"{N3}{FENCE.replace('fence_x', 'external/ssh')}", f"{N3}{FENCE}"),
    "fencing-race": (f"{N2}{FENCE}", f"{N2}{FENCE.replace('params', 'params pcmk_delay_max=10')}"),
    "fencing-watchdog-missing": (
        with_property("stonith-watchdog-timeout=10s have-watchdog=false"),
        with_property("stonith-watchdog-timeout=10s have-watchdog=true"),
    ),
    "fencing-startup-off": (with_property("startup-fencing=false"), with_property("startup-fencing=true")),
    "fencing-not-required": (
        f"{N3}{FENCE}{A.replace('meta', 'meta requires=nothing')}",
        f"{N3}{FENCE}{A.replace('meta', 'meta requires=fencing')}",
    ),
    "fencing-on-fail-without": (
        with_property("stonith-enabled=false").replace("timeout=20s", "timeout=20s on-fail=fence"),
        with_property("stonith-enabled=true").replace("timeout=20s", "timeout=20s on-fail=fence"),
    ),
    "fencing-action-parameter": (f"{N3}{FENCE.replace('params', 'params action=off')}", f"{N3}{FENCE}"),
    "fencing-host-map-bad": (
        f"{N3}{FENCE.replace('params', 'params pcmk_host_map=n1:1;n2')}",
        f"{N3}{FENCE.replace('params', 'params pcmk_host_map=n1:1;n2:2,3')}",
    ),
    # cluster-wide settings
    "quorum-ignored": (with_property("no-quorum-policy=ignore"), with_property("no-quorum-policy=stop")),
    "quorum-needs-third-vote": (f"{N2}property stonith-watchdog-timeout=10", f"{N2}{FENCE}"),
    "quorum-service-members": (f"{N3}{BROKER} meta clone-max=2", f"{N3}{BROKER}"),
    "queues-not-replicated": (
        f"{N3}primitive mq ocf:quorate:rabbitmq params mirror=none",
        f"{N3}primitive mq ocf:quorate:rabbitmq params mirror=none default_queue_type=quorum",
    ),
    "data-service-on-remote-node": (
        f"{N3}{REMOTE}{BROKER}",
        f"{N3}{REMOTE}{BROKER}\nlocation l mq-clone rule -inf: #kind ne cluster",
    ),
    "fencing-without-unfencing": (
        "primitive f stonith:fence_mpath",
        "primitive f stonith:fence_mpath meta provides=unfencing",
    ),
    "quorum-even-nodes": (f"{N2}{FENCE}", f"{N3}{FENCE}"),
    "maintenance-mode-left": (with_property("maintenance-mode=true"), with_property("maintenance-mode=false")),
    "stop-all-left": (with_property("stop-all-resources=yes"), with_property("stop-all-resources=no")),
    "node-standby-left": (f"node n1 attributes standby=on\n{A}", f"node n1 attributes standby=off\n{A}"),
    "node-maintenance-left": (f"node n1 attributes maintenance=on\n{A}", f"node n1 attributes maintenance=off\n{A}"),
    "probes-off": (with_property("enable-startup-probes=false"), with_property("enable-startup-probes=true")),
    "orphans-kept": (with_property("stop-orphan-resources=false"), with_property("stop-orphan-resources=true")),
    "remove-after-stop": (with_property("remove-after-stop=true"), with_property("remove-after-stop=false")),
    "opt-in-without-location": (
        with_property("symmetric-cluster=false") + "location l f 0: n1",
        with_property("symmetric-cluster=false") + "location l f 0: n1\nlocation m a 1: n1",
    ),
    "recheck-off": (
        with_property("cluster-recheck-interval=0") + "location l a rule -inf: date spec hours=9-16",
        with_property("cluster-recheck-interval=5min") + "location l a rule -inf: date spec hours=9-16",
    ),
    "batch-limit-low": (with_property("batch-limit=1"), with_property("batch-limit=30")),
    "dc-deadtime-short": (with_property("dc-deadtime=1s"), with_property("dc-deadtime=20s")),
    "stickiness-zero": (f"{N3}{A.replace('stickiness=100', 'stickiness=0')}", f"{N3}{A}"),
    "utilization-without-placement": (
        with_property("placement-strategy=default") + "primitive u Dummy utilization cpu=1",
        with_property("placement-strategy=balanced") + "primitive u Dummy utilization cpu=1",
    ),
    "utilization-too-big": (
        "node n1 utilization cpu=4\nprimitive u Dummy utilization cpu=5\nproperty placement-strategy=balanced",
        "node n1 utilization cpu=4\nprimitive u Dummy utilization cpu=4\nproperty placement-strategy=balanced",
    ),
    "node-name-twice": ("node 1: n1\nnode 2: n1\n", N2),
    "alert-relative-path": ("alert x notify.sh", "alert x /bin/notify.sh"),
    "acl-role-unknown": ("role r read cib\nacl_target u s", "role r read cib\nacl_target u r"),
    "acl-target-without-role": ("role r read cib\nacl_target u", "role r read cib\nacl_target u r"),
    "acl-off": ("role r read cib", "role r read cib\nproperty enable-acl=true"),
    "tag-unknown-member": (f"{A}tag t a b", f"{A}tag t a"),
    "migration-threshold-one": (
        A.replace("meta", "meta migration-threshold=1"),
        A.replace("meta", "meta migration-threshold=3"),
    ),
    # clones
    "clone-order-without-interleave": (
        f"{CLONES}clone bc b\norder o ac bc",
        f"{CLONES}clone bc b meta interleave=true\norder o ac bc",
    ),
    "clone-colocation-without-interleave": (
        f"{CLONES}clone bc b\ncolocation o inf: bc ac",
        f"{CLONES}clone bc b meta interleave=true\ncolocation o inf: bc ac",
    ),
    "clone-max-below-nodes": (f"{N3}{A}clone ac a meta clone-max=2", f"{N3}{A}clone ac a meta clone-max=3"),
    "clone-max-zero": (f"{N3}{A}clone ac a meta clone-max=0", f"{N3}{A}clone ac a"),
    "clone-node-max-without-unique": (
        f"{N3}{A}clone ac a meta clone-node-max=2",
        f"{N3}{A}clone ac a meta clone-node-max=2 globally-unique=true",
    ),
    "clone-unique-one-per-node": (
        f"{N3}{A}clone ac a meta globally-unique=true",
        f"{N3}{A}clone ac a meta globally-unique=true clone-node-max=2",
    ),
    "clone-more-than-fit": (f"{N3}{A}clone ac a meta clone-max=4", f"{N3}{A}clone ac a meta clone-max=3"),
    "clone-min-over-max": (
        f"{N3}{A}clone ac a meta clone-min=3 clone-max=2",
        f"{N3}{A}clone ac a meta clone-min=2 clone-max=2",
    ),
    "clone-stickiness-zero": (
        f"{N3}{A}clone ac a meta clone-max=2 resource-stickiness=0",
        f"{N3}{A}clone ac a meta clone-max=2 resource-stickiness=1",
    ),
    "clone-address": (
        f"{N3}primitive ip IPaddr2 params ip=10.0.0.1 op monitor interval=10s\nclone ipc ip",
        f"{N3}primitive ip IPaddr2 params ip=10.0.0.1 op monitor interval=10s\nclone ipc ip meta globally-unique=true",
    ),
    "promotable-more-than-instances": (
        f"{N3}{PROMOTABLE}clone ac a meta promotable=true promoted-max=3 clone-max=2",
        f"{N3}{PROMOTABLE}clone ac a meta promotable=true promoted-max=2 clone-max=2",
    ),
    "promotable-agent-cannot": (
        "primitive p ocf:test:plain\nclone pc p meta promotable=true",
        "primitive p ocf:test:db\nclone pc p meta promotable=true",
    ),
    "promotable-missing": (
        "primitive p ocf:test:db\nclone pc p",
        "primitive p ocf:test:db\nclone pc p meta promotable=true",
    ),
    "clone-notify-useless": (
        "primitive k ocf:quorate:keystone\nclone kc k meta notify=true",
        "primitive k ocf:heartbeat:galera\nclone kc k meta notify=true",
    ),
    "group-empty": (xml('<group id="g"/>'), xml(f'<group id="g">{PA}</group>')),
    "bundle-without-image": (
        xml('<bundle id="b"><docker/></bundle>'),
        xml('<bundle id="b"><docker image="i"/></bundle>'),
    ),
    "bundle-without-network": (
        xml(f'<bundle id="b"><podman image="i"/>{PA}</bundle>'),
        xml(f'<bundle id="b"><podman image="i"/><network control-port="1"/>{PA}</bundle>'),
    ),
    "bundle-rkt": (
        xml('<bundle id="b"><rkt image="i"/></bundle>'),
        xml('<bundle id="b"><podman image="i"/></bundle>'),
    ),
    # operations
    "monitor-missing": ("primitive a Dummy", A),
    "monitor-missing-address": (
        "primitive a IPaddr2 params ip=10.0.0.1",
        "primitive a IPaddr2 params ip=10.0.0.1 op monitor interval=10s",
    ),
    "monitor-missing-remote": (
        "primitive r ocf:pacemaker:remote",
        "primitive r ocf:pacemaker:remote op monitor interval=30s",
    ),
    "monitor-same-interval": (
        "primitive a Dummy op monitor interval=10s op monitor interval=10 role=Promoted",
        "primitive a Dummy op monitor interval=10s op monitor interval=11 role=Promoted",
    ),
    "monitor-missing-role": (
        "primitive a Dummy op monitor interval=10s\nclone ac a meta promotable=true",
        f"{PROMOTABLE}clone ac a meta promotable=true",
    ),
    "monitor-off": ("primitive a Dummy op monitor timeout=20s", A),
    "monitor-too-often": ("primitive a Dummy op monitor interval=500ms", A),
    "monitor-lost-behind-others": (
        A.replace("op", "op monitor interval=60s timeout=70s op", 1),
        f"{A.replace('op', 'op monitor interval=60s timeout=70s op', 1)}property cluster-delay=70s",
    ),
    "timeout-below-advice": (
        "primitive p ocf:test:plain op start timeout=30s op stop timeout=50s",
        "primitive p ocf:test:plain op start timeout=40s op stop timeout=50s",
    ),
    "timeout-zero": ("primitive a Dummy op start timeout=0", "primitive a Dummy op start timeout=20"),
    "on-fail-stop-ignored": (
        "primitive a Dummy op stop on-fail=ignore",
        "primitive a Dummy op stop on-fail=ignore\nclone ac a",
    ),
    "on-fail-ignored": ("primitive a Dummy op start on-fail=ignore", "primitive a Dummy op start on-fail=restart"),
    "on-fail-block": ("primitive a Dummy op stop on-fail=block", "primitive a Dummy op stop on-fail=fence"),
    "on-fail-demote-misplaced": (
        "primitive a Dummy op monitor interval=10s on-fail=demote",
        "primitive a Dummy op monitor interval=10s role=Promoted on-fail=demote",
    ),
    "operation-interval": ("primitive a Dummy op start interval=10s", "primitive a Dummy op start interval=0"),
    "operation-unknown": ("primitive a Dummy op moniter interval=10s", "primitive a Dummy op monitor interval=10s"),
    "operation-start-delay": (
        "primitive a Dummy op monitor interval=10s start-delay=60s",
        "primitive a Dummy op monitor interval=10s start-delay=0",
    ),
    "failure-timeout-missing": (
        A.replace("meta", "meta migration-threshold=3"),
        A.replace("meta", "meta migration-threshold=3 failure-timeout=120s"),
    ),
    "failure-timeout-in-start": (
        A.replace("meta", "op start timeout=300s meta failure-timeout=120s"),
        A.replace("meta", "op start timeout=300s meta failure-timeout=360s"),
    ),
    "failure-timeout-short": (
        A.replace("meta", "meta migration-threshold=3 failure-timeout=10s"),
        A.replace("meta", "op monitor interval=300s OCF_CHECK_LEVEL=20 meta migration-threshold=3 failure-timeout=60s"),
    ),
    "operation-record-pending": ("op_defaults record-pending=false", "op_defaults record-pending=true"),
    "operation-role-without-promotable": (
        f"{PROMOTABLE}clone ac a",
        f"{PROMOTABLE}clone ac a meta promotable=true",
    ),
    # resources
    "resource-unmanaged": (A.replace("meta", "meta is-managed=false"), A.replace("meta", "meta is-managed=true")),
    "resource-maintenance": ("rsc_defaults maintenance=true", "rsc_defaults maintenance=false"),
    "resource-stopped": (A.replace("meta", "meta target-role=Stopped"), A.replace("meta", "meta target-role=Started")),
    "resource-never-promoted": (
        f"{PROMOTABLE}clone ac a meta promotable=true target-role=Unpromoted",
        f"{PROMOTABLE}clone ac a meta promotable=true target-role=Promoted",
    ),
    "agent-unknown": ("primitive a ocf:quorate:keyston", "primitive a ocf:quorate:keystone"),
    "agent-not-installed": ("primitive a ocf:test:other", "primitive a ocf:test:plain"),
    "agent-deprecated": ("primitive a ocf:heartbeat:IPaddr", "primitive a ocf:heartbeat:IPaddr2"),
    "parameter-unknown": ("primitive p ocf:test:plain params sise=1", "primitive p ocf:test:plain params size=1"),
    "parameter-missing": ("primitive p ocf:test:plain params size=1", "primitive p ocf:test:plain params file=/x"),
    "parameter-bad-value": ("primitive p ocf:test:plain params size=big", "primitive p ocf:test:plain params size=10s"),
    "parameter-deprecated": ("primitive p ocf:test:plain params old=1", "primitive p ocf:test:plain params size=1"),
    "parameter-not-unique": (
        "primitive p ocf:test:plain params file=/x\nprimitive q ocf:test:plain params file=/x",
        "primitive p ocf:test:plain params file=/x\nprimitive q ocf:test:plain params file=/y",
    ),
    "address-twice": (
        "primitive p IPaddr2 params ip=fe80::1\nprimitive q IPaddr2 params ip=fe80:0::1",
        "primitive p IPaddr2 params ip=10.0.0.1\nprimitive q IPaddr2 params ip=10.0.0.2",
    ),
    "address-bad": ("primitive p IPaddr2 params ip=10.0.0.256", "primitive p IPaddr2 params ip=10.0.0.255"),
    "remote-parameter-unknown": (
        "primitive r ocf:pacemaker:remote params address=10.0.0.1",
        "primitive r ocf:pacemaker:remote params server=10.0.0.1",
    ),
    "remote-name-taken": (f"{N3}primitive n1 ocf:pacemaker:remote", f"{N3}primitive r1 ocf:pacemaker:remote"),
    "migration-agent-cannot": (
        "primitive p ocf:test:plain meta allow-migrate=true",
        "primitive p ocf:test:db meta allow-migrate=true",
    ),
    # constraints
    "constraint-unknown-resource": (f"{N3}{A}{B}order o a ( b c )", f"{N3}{A}{B}order o a ( b )"),
    "location-unknown-node": (f"{N3}{A}location l a inf: n9", f"{N3}{A}location l a inf: n1"),
    "rule-unknown-node": (
        f"{N3}{A}location l a rule -inf: #uname eq n9",
        f"{N3}{A}location l a rule -inf: #uname eq n1",
    ),
    "location-contradiction": (
        f"{N3}{A}location l a inf: n1\nlocation m a -inf: n1",
        f"{N3}{A}location l a inf: n1\nlocation m a -inf: n2",
    ),
    "location-twice": (
        f"{N3}{A}location l a 10: n1\nlocation m a 10: n1",
        f"{N3}{A}location l a 10: n1\nlocation m a 10: n2",
    ),
    "location-banned-everywhere": (
        f"{N2}{A}location l a -inf: n1\nlocation m a -inf: n2",
        f"{N2}{A}location l a -inf: n1\nlocation m a -1: n2",
    ),
    "location-zero": (f"{N3}{A}location l a 0: n1", f"{N3}{A}location l a 1: n1"),
    "location-beats-stickiness": (f"{N3}{A}location l a 200: n1", f"{N3}{A}location l a 50: n1"),
    "location-tie-without-stickiness": (
        f"{N3}primitive a Dummy\nlocation l a 10: n1\nlocation m a 10: n2",
        f"{N3}{A}location l a 10: n1\nlocation m a 10: n2",
    ),
    "constraint-leftover": (f"{N3}{A}location cli-ban-a-on-n1 a -inf: n1", f"{N3}{A}location l a -inf: n1"),
    "order-cycle": (
        f"{A}{B}{C}order o a b\norder p b c\norder q c a",
        f"{A}{B}{C}order o a b\norder p b c\norder q a c",
    ),
    "colocation-cycle": (
        f"{A}{B}colocation c1 inf: a b\ncolocation c2 inf: b a",
        f"{A}{B}{C}colocation c1 inf: a b\ncolocation c2 inf: a c",
    ),
    "constraint-on-itself": (f"{A}order o a a", f"{A}{B}order o a b"),
    "colocation-contradiction": (
        f"{A}{B}colocation c1 inf: a b\ncolocation c2 -inf: a b",
        f"{A}{B}colocation c1 inf: a b\ncolocation c2 -5: a b",
    ),
    "colocation-zero": (f"{A}{B}colocation c1 0: a b", f"{A}{B}colocation c1 1: a b"),
    "colocation-without-score": (
        xml(PA + PB, '<rsc_colocation id="c" rsc="a" with-rsc="b"/>'),
        xml(PA + PB, '<rsc_colocation id="c" rsc="a" with-rsc="b" score="INFINITY"/>'),
    ),
    "colocation-chain": (
        f"{A}{B}{C}{D}colocation c1 inf: a b\ncolocation c2 inf: b c\ncolocation c3 inf: c d",
        f"{A}{B}{C}{D}colocation c1 inf: a d\ncolocation c2 inf: b d\ncolocation c3 inf: c d",
    ),
    "constraint-inside-clone": (f"{CLONES}order o a b", f"{CLONES}order o ac b"),
    "constraint-on-group-member": (f"{N3}{A}{B}group g a\ncolocation c inf: b a", f"{N3}{A}group g a"),
    "rule-without-expression": (
        xml(PA, '<rsc_location id="l" rsc="a"><rule id="r" score="1"/></rsc_location>'),
        f"{N3}{A}location l a rule 1: defined x",
    ),
    "rule-date-empty": (
        f"{N3}{A}location l a rule 1: date in start=2026-02-01 end=2026-01-01",
        f"{N3}{A}location l a rule 1: date in start=2026-01-01 end=2026-02-01",
    ),
    "ticket-fence-without-fencing": (
        f"{A}rsc_ticket t tick: a loss-policy=fence\nproperty stonith-enabled=false",
        f"{A}rsc_ticket t tick: a loss-policy=stop\nproperty stonith-enabled=false",
    ),
    "ticket-unknown": (
        xml(PA, '<rsc_ticket id="t" ticket="tick" rsc="a"/>').replace(
            "<status/>", '<status><node_state id="1" uname="n1"/></status>'
        ),
        xml(PA, '<rsc_ticket id="t" ticket="tick" rsc="a"/>').replace(
            "<status/>",
            '<status><node_state id="1" uname="n1"/><tickets><ticket_state id="tick"/></tickets></status>',
        ),
    ),
    # secrets
    "secret-in-parameter": (
        FENCE.replace("params", "params passwd=Xk4-unguessable"),
        FENCE.replace("params", "params passwd_script=/etc/quorate/power"),
    ),
    "secret-default": (
        FENCE.replace("params", "params passwd=calvin"),
        FENCE.replace("params", "params passwd=Xk4-unguessable"),
    ),
    "secret-in-attribute": (
        "alert x /bin/notify attributes api_token=Xk4",
        "alert x /bin/notify attributes token_file=/etc/token",
    ),
    "secret-in-container-options": (
        xml('<bundle id="b"><podman image="i" options="-e DB_PASSWORD=Xk4"/></bundle>'),
        xml('<bundle id="b"><podman image="i" options="-e DB_PASSWORD_FILE=/run/secrets/db"/></bundle>'),
    ),
    # ids
    "id-twice": (
        f"{A.replace('meta', 'meta $id=same')}{B.replace('meta', 'meta $id=same')}",
        f"{A.replace('meta', 'meta $id=same')}{B.replace('meta', 'meta $id=other')}",
    ),
    "id-masked": (
        xml(PA + PB, '<rsc_order id="a" first="a" then="b"/>'),
        xml(PA + PB, '<rsc_order id="o" first="a" then="b"/>'),
    ),
    "id-bad": (xml(DUMMY.format("1a")), xml(DUMMY.format("a1"))),
    "reference-dangling": (
        "primitive a Dummy params $id-ref=nothing",
        "primitive b Dummy params x=1\nprimitive a Dummy params $id-ref=b",
    ),
    "template-unknown": ("primitive a @nothing", "rsc_template t Dummy\nprimitive a @t"),
    "template-unused": ("rsc_template t Dummy", "rsc_template t Dummy\nprimitive a @t"),
    "name-twice": (
        xml(
            '<primitive id="a" class="lsb" type="x"><meta_attributes id="m"><nvpair id="p" name="n" value="1"/>'
            '<nvpair id="q" name="n" value="2"/></meta_attributes></primitive>'
        ),
        "primitive a Dummy params x=1 meta x=1",
    ),
    "resource-named-like-node": (f"{N3}{A.replace('primitive a', 'primitive n1')}", f"{N3}{A}"),
    # names and values
    "property-unknown": (with_property("stonith-timeot=60s"), with_property("stonith-timeout=60s")),
    "property-bad-value": (with_property("no-quorum-policy=ignor"), with_property("no-quorum-policy=Stop")),
    "meta-unknown": (A.replace("meta", "meta is-mangled=true"), A.replace("meta", "meta is-managed=true")),
    "meta-bad-value": (A.replace("meta", "meta priority=high"), A.replace("meta", "meta priority=10")),
    "meta-among-parameters": (f"{A}clone c a params interleave=true", f"{A}clone c a meta interleave=true"),
    "meta-of-clone-on-primitive": (
        A.replace("meta", "meta interleave=true"),
        A.replace("meta", "meta interleave=true") + "clone c a",
    ),
    "operation-bad-value": (
        "primitive a Dummy op monitor interval=often",
        "primitive a Dummy op monitor interval=P10S",
    ),
    "score-bad": (
        xml(PA, '<rsc_location id="l" rsc="a" node="n1" score="much"/>'),
        xml(PA, '<rsc_location id="l" rsc="a" node="n1" score="-INFINITY"/>'),
    ),
    "defaults-unknown": ("op_defaults time-out=20s", "op_defaults timeout=20s"),
    # schema
    "schema-none": (xml(PA, validate_with="none"), xml(PA)),
    "schema-old": (xml(PA, validate_with="pacemaker-1.2"), xml(PA, validate_with="pacemaker-2.0")),
    "schema-invalid": (xml('<primitive id="a" class="ocf"/>'), xml(PA)),
    "role-old-name": (
        PROMOTABLE.replace("role=Promoted", "role=Master"),
        PROMOTABLE,
    ),
    "master-element": (f"{PROMOTABLE}ms m a", f"{PROMOTABLE}clone m a meta promotable=true"),
    "meta-old-name": (
        f"{PROMOTABLE}clone m a meta promotable=true master-max=1",
        f"{PROMOTABLE}clone m a meta promotable=true promoted-max=1",
    ),
    "property-old-name": (with_property("default-resource-stickiness=1"), "rsc_defaults resource-stickiness=1"),
    "class-deprecated": ("primitive a upstart:x", "primitive a systemd:x"),
    "class-lsb": ("primitive a lsb:x", "primitive a systemd:x"),
    "lifetime-element": (
        xml(PA, '<rsc_location id="l" rsc="a" node="n1" score="1"><lifetime/></rsc_location>'),
        xml(PA, '<rsc_location id="l" rsc="a" node="n1" score="1"/>'),
    ),
    "order-score-old": (
        xml(PA + PB, '<rsc_order id="o" first="a" then="b" score="0"/>'),
        xml(PA + PB, '<rsc_order id="o" first="a" then="b" kind="Optional"/>'),
    ),
    "acl-user-old": ("user u role:r\nrole r read cib", "acl_target u r\nrole r read cib"),
    "stonith-action-poweroff": (with_property("stonith-action=poweroff"), with_property("stonith-action=off")),
    "operation-requires-old": (
        xml(
            PA.replace(
                "/>", '><operations><op id="o" name="start" interval="0" requires="quorum"/></operations></primitive>'
            )
        ),
        xml(PA.replace("/>", '><operations><op id="o" name="start" interval="0"/></operations></primitive>')),
    ),
}

_PRIMARY = f"{N3}{PROMOTABLE}{B}clone ac a meta promotable=true\n"
_WITH_PROMOTED = "colocation k inf: b ac:Promoted\n"
_AFTER_PROMOTE = "order o ac:promote b:start\n"
_BMC = "primitive f{0} stonith:fence_ipmilan params pcmk_host_list=n{0} ip=192.0.2.{1}\n"
_DRBD = "primitive a ocf:linbit:drbd\nclone ac a meta promotable=true"
PAIRS |= {
    "promoted-colocation-without-order": (_PRIMARY + _WITH_PROMOTED, _PRIMARY + _WITH_PROMOTED + _AFTER_PROMOTE),
    "promoted-colocation-missing": (
        f"{_PRIMARY}{_AFTER_PROMOTE}colocation k inf: b ac",
        _PRIMARY + _WITH_PROMOTED + _AFTER_PROMOTE,
    ),
    "constraint-not-promotable": (f"{_PRIMARY}order o ac:promote b", _PRIMARY + _AFTER_PROMOTE),
    "colocation-reversed": (f"{CLONES}colocation k inf: ac b", f"{CLONES}colocation k inf: b ac"),
    "clone-notify-missing": (_DRBD, f"{_DRBD} notify=true"),
    "fencing-shared-target": (_BMC.format(1, 1) + _BMC.format(2, 1), _BMC.format(1, 1) + _BMC.format(2, 2)),
    "fencing-parameter-unknown": (FENCE.replace("params", "params sise=1"), FENCE.replace("params", "params size=1")),
}
