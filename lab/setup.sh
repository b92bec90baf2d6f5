#!/bin/bash
# Prepare this host for the Quorate lab.
#
#   lab/setup.sh packages    install what the offline tests lack with apt, and any packages given as further arguments
#   lab/setup.sh lab         also install the lab's packages
#   lab/setup.sh engine      also start the Docker engine if it is not running, and check that it can run a container;
#                            further arguments replace the list of packages
#   lab/setup.sh only        install only the packages given as further arguments
#
# The script is idempotent and leaves existing installations unchanged.
# If DOCKER_HOST is set, that engine is used and is never started or modified.
set -euo pipefail

readonly COMMAND=${1:-}
readonly ENGINE_PACKAGES=(docker.io iptables iproute2)
# The tests run the nodes' code with /usr/bin/python3, which does not see the Python environment.
readonly NODE_LIBRARIES=(python3-cryptography python3-keystoneauth1 python3-pika python3-prometheus-client python3-pymysql)
readonly PACKAGES=(pacemaker-cli-utils crmsh python3-venv openssh-client mariadb-server-core mariadb-client-core
    iproute2 "${NODE_LIBRARIES[@]}")
# A minimal Debian 13 has no e2fsprogs, which formats the data disks, and Ubuntu does not have Debian's keyring.
readonly LAB_PACKAGES=("${PACKAGES[@]}" debootstrap debian-archive-keyring ca-certificates debhelper curl e2fsprogs nftables)
# The programs in those packages, for a host without apt.
readonly PROGRAMS=(crm_simulate crm python3 ssh ip mariadb mariadb-install-db)
readonly LAB_PROGRAMS=("${PROGRAMS[@]}" debootstrap dpkg-deb dh curl mkfs.ext4 nft)
# The units that the tests' packages would enable, as PACKAGE:UNIT. Ubuntu starts sshd through its socket.
readonly UNWANTED_UNITS=(haproxy:haproxy.service memcached:memcached.service pcs:pcsd.service pcs:pcsd-ruby.service
    pacemaker:pacemaker.service corosync:corosync.service cluster-glue:logd.service prometheus:prometheus.service
    openssh-server:ssh.service openssh-server:ssh.socket erlang-base:epmd.service erlang-base:epmd.socket
    ipmitool:ipmievd.service logrotate:logrotate.timer nftables:nftables.service)
readonly SOCKET=/var/run/docker.sock
readonly PID_FILES=(/var/run/docker.pid /var/run/docker/containerd/containerd.pid)
readonly LOCK=/run/quorate-setup.lock
readonly APT_LOG=/var/log/quorate-setup.log
readonly ENGINE_START_TIMEOUT=30 # seconds
readonly CONTAINER_TIMEOUT=40    # seconds
readonly APT_LOCK_TIMEOUT=600    # seconds; a freshly booted host may be running unattended upgrades

if [ "$(id -u)" = 0 ]; then LOG=/var/log/quorate-dockerd.log; else LOG=; fi
lists_updated=

log() { printf 'setup: %s\n' "$*"; }
die() {
    printf 'setup: %s\n' "$*" >&2
    [ "$COMMAND" != engine ] || log "'make demo' needs no Docker: it generates a CIB and simulates the loss of each node" >&2
    exit 3
}

need_root() {
    [ "$(id -u)" = 0 ] || die "$1 needs root: repeat this command with sudo"
}

installed() {
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]
}

# apt can wait for the dpkg lock but not for the lock on its package lists, so retry here.
update_lists() {
    local errors waited=0
    [ -z "$lists_updated" ] || return 0
    lists_updated=yes
    until errors=$(LC_ALL=C apt-get -q update 2>&1 >>$APT_LOG); do
        if [[ $errors != *"Could not get lock"* ]] || [ $waited -ge $APT_LOCK_TIMEOUT ]; then
            printf '%s\n' "$errors" >&2
            die "apt-get update failed: see the lines above"
        fi
        [ $waited != 0 ] || log "packages: waiting for another apt process to finish"
        sleep 5
        waited=$((waited + 5))
    done
    [ -z "$errors" ] || printf '%s\n' "$errors" >&2
}

# Concurrent runs from two checkouts would start two engines.
acquire_lock() {
    [ "$(id -u)" = 0 ] || return 0
    exec 9>"$LOCK"
    flock --nonblock 9 && return
    log "waiting for another setup.sh to finish"
    flock 9
}

# Pacemaker's tools can pull in its daemons, which would make this machine a cluster node at its next boot.
# The tests run their own sshd, which must not make this machine accept logins.
# Arguments: the entries of UNWANTED_UNITS that did not exist before apt ran. All others belong to the administrator.
disable_new_units() {
    local entry unit
    command -v systemctl >/dev/null || return 0
    for entry in "$@"; do
        installed "${entry%:*}" || continue
        unit=${entry#*:}
        log "packages: disabling $unit, just installed for the tests (undo: systemctl enable $unit)"
        systemctl disable --quiet "$unit" || log "packages: could not disable $unit; it may start at boot"
    done
}

require_programs() {
    local program missing=()
    for program in "$@"; do
        PATH=$PATH:/usr/sbin command -v "$program" >/dev/null || missing+=("$program")
    done
    [ ${#missing[@]} = 0 ] || die "this host has no apt, and lacks the programs ${missing[*]}: install them, and repeat this command"
}

has_apt() { command -v apt-get >/dev/null && command -v dpkg-query >/dev/null; }

install_missing() {
    local package missing=()
    has_apt || return 0
    for package in "$@"; do
        # Accept a Docker engine that was not installed from Debian's package.
        case $package in
        docker.io) command -v dockerd >/dev/null 2>&1 && continue ;;
        # Installing MariaDB would make apt remove MySQL.
        mariadb-*) PATH=$PATH:/usr/sbin command -v mysqld >/dev/null && command -v mysql >/dev/null && continue ;;
        esac
        installed "$package" || missing+=("$package")
    done
    if [ ${#missing[@]} = 0 ]; then
        log "packages: all present"
        # The images use the host's apt sources, which apt reports only after it has downloaded the lists.
        if [ -z "$(apt-get indextargets 2>/dev/null)" ] && [ "$(id -u)" = 0 ]; then
            update_lists
        fi
        return
    fi
    # Only the installation runs as root, so that the tests leave no files of root in the checkout.
    if [ "$(id -u)" != 0 ] && [ "$COMMAND" != engine ] && command -v sudo >/dev/null; then
        log "packages: using sudo to install ${missing[*]}"
        sudo bash "$0" "$COMMAND" "${missing[@]}" || die "could not install ${missing[*]}: install them as root"
        return
    fi
    need_root "installing ${missing[*]}"
    log "packages: installing ${missing[*]} (about a minute; the output is in $APT_LOG)"
    export DEBIAN_FRONTEND=noninteractive
    update_lists
    # policy-rc.d keeps the packages from starting their services. start_engine starts Docker explicitly.
    local policy=/usr/sbin/policy-rc.d created_policy=
    if [ ! -e $policy ]; then
        printf '#!/bin/sh\nexit 101\n' >$policy
        chmod 755 $policy
        created_policy=yes
        # shellcheck disable=SC2064  # expanded now on purpose: $policy is local
        trap "rm -f $policy" EXIT
    fi
    local entry absent=()
    for entry in "${UNWANTED_UNITS[@]}"; do
        installed "${entry%:*}" || systemctl cat "${entry#*:}" >/dev/null 2>&1 || absent+=("$entry")
    done
    apt-get -q -y -o "DPkg::Lock::Timeout=$APT_LOCK_TIMEOUT" --no-remove --no-install-recommends install "${missing[@]}" \
        >>$APT_LOG 2>&1 </dev/null || {
        last_log_lines $APT_LOG
        die "apt-get could not install ${missing[*]}: see the lines above"
    }
    disable_new_units "${absent[@]}"
    if [ -n "$created_policy" ]; then
        rm -f $policy
        trap - EXIT
    fi
}

# Send /_ping to Docker. Returns 0 if it responds, 1 if it is unreachable, 2 if permission is denied, and 3 on a timeout.
ping_engine() {
    python3 "$(dirname "$0")/scripts/ping_engine.py"
}

remove_stale_pid_files() {
    local file pid
    for file in "${PID_FILES[@]}"; do
        [ -e "$file" ] || continue
        pid=$(tr -dc 0-9 <"$file")
        # Check the command name too, because the pid may have been reused after a reboot.
        if [ -n "$pid" ] && [[ "$(cat "/proc/$pid/comm" 2>/dev/null)" =~ ^(dockerd|containerd)$ ]]; then
            die "process $pid ($(cat "/proc/$pid/comm")) is running but does not answer on $SOCKET: see its log, or stop it"
        fi
        log "engine: removing the stale pid file $file"
        rm -f "$file"
    done
}

last_log_lines() {
    printf 'setup: last lines of %s:\n' "$1" >&2
    tail -n 15 "$1" >&2 || true
}

start_engine() {
    local rc=0 pid started errors
    command -v python3 >/dev/null || install_missing python3
    ping_engine || rc=$?
    case $rc in
    0)
        log "engine: already running at ${DOCKER_HOST:-unix://$SOCKET}"
        return
        ;;
    2) die "you have no permission to use the Docker engine at ${DOCKER_HOST:-unix://$SOCKET}: run as root or join the group 'docker'" ;;
    3) die "the Docker engine at ${DOCKER_HOST:-unix://$SOCKET} does not answer in time: see its log, or restart it" ;;
    esac
    [ -z "${DOCKER_HOST:-}" ] || die "no Docker engine answers at DOCKER_HOST=$DOCKER_HOST: start it, or unset DOCKER_HOST"
    need_root "starting the Docker engine"
    errors=$(unshare --mount --net true 2>&1) ||
        die "Docker cannot run here, because root may not create namespaces ($errors): use a virtual machine or a privileged container"
    has_apt || require_programs dockerd iptables
    install_missing "${ENGINE_PACKAGES[@]}"
    # The tests and benchmarks run the client, which Debian 13's docker.io only recommends.
    command -v docker >/dev/null || install_missing docker-cli
    if [ -d /run/systemd/system ] && systemctl cat docker.service >/dev/null 2>&1; then
        log "engine: starting docker.service"
        timeout $ENGINE_START_TIMEOUT systemctl start docker.service || die "docker.service did not start: see journalctl -u docker"
    else
        remove_stale_pid_files
        log "engine: starting dockerd (log: $LOG)"
        # Redirect all streams, so that a caller reading our output does not wait for dockerd to exit.
        setsid dockerd --host "unix://$SOCKET" </dev/null >>"$LOG" 2>&1 9>&- &
        pid=$!
        disown "$pid"
    fi
    started=$SECONDS
    while ((SECONDS - started < ENGINE_START_TIMEOUT)); do
        if ping_engine; then
            log "engine: ready after $((SECONDS - started)) s"
            return
        fi
        if [ -n "${pid:-}" ] && ! kill -0 "$pid" 2>/dev/null; then
            last_log_lines "$LOG"
            die "dockerd exited during startup"
        fi
        sleep 0.2
    done
    [ -z "${pid:-}" ] || last_log_lines "$LOG"
    die "the Docker engine did not answer within $ENGINE_START_TIMEOUT s"
}

# An engine can answer and still be unable to run the lab. Without this check, that shows only after the images are built.
check_containers() {
    local errors rc=0
    if ! command -v docker >/dev/null; then
        log "engine: not checking that containers start, because the docker command is not installed"
        return
    fi
    errors=$(DOCKER_HOST=${DOCKER_HOST:-unix://$SOCKET} timeout --kill-after 3 $CONTAINER_TIMEOUT \
        bash "$(dirname "$0")/scripts/try_container.sh" 2>&1 </dev/null) || rc=$?
    case $rc in
    0) ;;
    124 | 137) die "the Docker engine did not run a container within $CONTAINER_TIMEOUT s: see its log, or restart it" ;;
    *) die "the Docker engine cannot run a container with the privileges of a lab node: $errors" ;;
    esac
}

case $COMMAND in
only)
    acquire_lock
    install_missing "${@:2}"
    ;;
packages)
    has_apt || require_programs "${PROGRAMS[@]}"
    acquire_lock
    install_missing "${PACKAGES[@]}" "${@:2}"
    ;;
lab)
    has_apt || require_programs "${LAB_PROGRAMS[@]}"
    acquire_lock
    install_missing "${LAB_PACKAGES[@]}"
    ;;
engine)
    has_apt || require_programs "${LAB_PROGRAMS[@]}"
    acquire_lock
    start_engine
    check_containers
    if [ $# -gt 1 ]; then install_missing "${@:2}"; else install_missing "${LAB_PACKAGES[@]}"; fi
    ;;
*)
    echo "usage: ${0##*/} packages [PACKAGE...] | lab | only PACKAGE... | engine [PACKAGE...]" >&2
    exit 2
    ;;
esac
