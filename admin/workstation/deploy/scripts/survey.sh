#!/bin/sh
# Usage: survey QUESTION...
# Prints one JSON object that describes this machine, and changes nothing. survey.py declares its type.
#
# A question is package=NAME, program=NAME, interface=NAME, file=PATH, options=PATH or keys=OWNER:DIRECTORY.
# The answers come in the order of the questions, so they contain no names. All text is in base64, so it cannot change
# the structure.
export LC_ALL=C
agents=/usr/lib/ocf/lib/quorate

text() { printf '"%s"' "$(head -c 1048576 | base64 -w 0)"; }
field() { printf '"%s": %s,\n' "$1" "$(text)"; }
flag() { printf '"%s": %s,\n' "$1" "$(if grep -q .; then echo true; else echo false; fi)"; }

# Prints a file, with limits on time and size. Service accounts own some of the directories, and can replace any file
# with a link, a FIFO or a huge file.
content() { timeout 5 dd if="$1" iflag=nofollow,nonblock bs=1M count=16 status=none; }
roots_content() { [ "$(stat -c %u "$1")" = 0 ] && content "$1"; }
digest() { content "$1" | sha256sum | cut -c -64; }

# shellcheck disable=SC2016  # dpkg-query expands these.
installed_version() { dpkg-query -W -f '${db:Status-Status} ${Version}\n' "$1" | sed -n 's/^installed //p'; }

# Prints the name and the beginning of each key, each ended by NUL. The owner reads them, so a link reveals nothing.
keys() {
    # shellcheck disable=SC2016
    timeout 60 runuser -u "$1" -- sh -c 'cd "$1" && for index in [0-9]*; do
        [ ! -f "$index" ] || printf "%s\0%s\0" "$index" "$(head -c 64 "$index" | tr -d "\0")"; done' sh "$2" </dev/null
}

answer() {
    subject=${1#*=}
    case $1 in
        package=*) installed_version "$subject" ;;
        program=*) command -v "$subject" ;;
        interface=*) if [ -e "/sys/class/net/$subject" ]; then echo yes; else ip -brief link show dev "$subject"; fi ;;
        file=*) [ -f "$subject" ] && echo "$(digest "$subject") $(stat -c '%U %G %a' "$subject")" ;;
        options=*)
            roots_content "$subject" | grep -aE '^(\[|amqp_durable_queues |rabbit_\w*(queue|fanout) |expiration|allow_expired_window)'
            ;;
        keys=*) keys "${subject%%:*}" "${subject#*:}" ;;
    esac
}

# Prints paths that show that a database, a broker or a cluster has been in use.
data() {
    find /var/lib/mysql/ -mindepth 1 -maxdepth 1 \( -name grastate.dat -o -type d ! -name mysql ! -name sys \
        ! -name performance_schema ! -name lost+found ! -name '[.#]*' ! -empty \) -print -quit
    find /var/lib/mysql-cluster/ -maxdepth 2 -name 'ndb_*_fs' -print -quit
    find /var/lib/rabbitmq/mnesia/ -maxdepth 7 -type d \
        \( -path '*/queues/*' -o -path '*/quorum/*/*' -o -path '*/stream/*' \) -print -quit
    content /var/lib/pacemaker/cib/cib.xml | grep -q '<primitive ' && echo /var/lib/pacemaker/cib/cib.xml
}

# Prints what Galera's rendered options encrypt, as a value of the topology's key tls.
galera_tls() {
    case $(roots_content /etc/mysql/mariadb.conf.d/60-quorate.cnf | grep -av '^#') in
        *socket.ssl_cert=*) echo all ;;
        *'tca = '*) echo sst ;;
        *wsrep_provider*) echo none ;;
    esac
}

# A container sees its own limits at the root of the cgroup tree, of version 2 or 1. Services run in system.slice.
cgroup=/sys/fs/cgroup
least() { grep -x '[1-9][0-9]*' | sort -n | head -n 1; }

processors() {
    env -u OMP_NUM_THREADS -u OMP_THREAD_LIMIT nproc
    {
        cat $cgroup/cpu.max $cgroup/system.slice/cpu.max
        paste $cgroup/cpu/cpu.cfs_quota_us $cgroup/cpu/cpu.cfs_period_us
    } | awk '/^[0-9]/ { print int(($1 + $2 - 1) / $2) }'
}

memory_mib() {
    awk '/^MemTotal:/ { print int($2 / 1024) }' /proc/meminfo
    cat $cgroup/memory.max $cgroup/system.slice/memory.max $cgroup/memory/memory.limit_in_bytes |
        awk '{ print int($1 / 1048576) }'
}

exec 2>/dev/null
echo '{'
# shellcheck disable=SC1091
(. /etc/os-release && echo "$ID ${VERSION_ID:-}") | field system
uname -n | field hostname
processors | least | field processors
memory_mib | least | field memory
hostname -I | field addresses
ip -4 route list scope link | cut -d ' ' -f 1 | grep / | field subnets
find /var/lib/quorate-deploy/ -mindepth 1 -maxdepth 1 -printf '%f\0' | field markers
content /var/lib/quorate-site.json | field record
{ [ ! -e /run/quorate-deploy.step ] || flock --nonblock /run/quorate-deploy.step true || echo yes; } | flag is_busy
pgrep --uid 0 --exact pacemakerd | flag runs_pacemaker
sed 's/#.*//' /etc/corosync/corosync.conf | field corosync
sha256sum </etc/corosync/authkey | cut -c -64 | field corosync_key
{
    roots_content /etc/rabbitmq/rabbitmq-env.conf | grep -e '-proto_dist inet6\?_tls'
    roots_content /etc/quorate/accounts.sql | grep 'REQUIRE SSL;$'
} | flag tls_everywhere
galera_tls | field galera_tls
installed_version rabbitmq-server | field broker_version
(cd $agents && find . -type f ! -path '*__pycache__*' -print0 | sort -z | xargs -0 sha256sum | sha256sum) |
    cut -c -64 | field agents
sed -n 's/^__version__ = "\(.*\)"$/\1/p' $agents/__init__.py | field agents_version
data | field data
grep -E '^\s*(listen|frontend)\s' /etc/haproxy/haproxy.cfg | flag has_proxy
roots_content /etc/haproxy/haproxy.cfg | grep -aE '^\s*(listen|frontend|bind)\s' | field listeners
printf '"answers": ['
separator=
for question; do
    printf '%s' "$separator"
    answer "$question" | text
    separator=,
done
echo ']}'
