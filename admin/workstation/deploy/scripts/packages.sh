#!/bin/sh
# Usage: packages UNITS upgrade
#        packages UNITS install AGENTS_FILE PACKAGE...
# No service is started, now or at boot. UNITS are separated by spaces, and AGENTS_FILE may be empty.
set -e
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
units=$1

# Debian starts a service when its package is installed. This policy prevents that only until the script or the
# machine stops. See /usr/share/doc/init-system-helpers/README.policy-rc.d.gz.
policy=/usr/sbin/policy-rc.d flag=/run/quorate-deploy.apt
if [ ! -e $policy ] || grep -q $flag $policy; then
    trap 'rm -f $policy $flag' EXIT
    printf '#!/bin/sh\n[ ! -e %s ] || exit 101\n' $flag >$policy
    chmod 755 $policy
    touch $flag
fi

apt() {
    apt-get --quiet --yes -o APT::Get::Remove=false -o DPkg::Lock::Timeout=600 -o Dpkg::Options::=--force-confdef \
        -o Dpkg::Options::=--force-confold --no-install-recommends "$@" || explain_conflict "$@"
}

# Names the packages that apt would have had to remove, if there are any. It always returns 1.
explain_conflict() {
    [ "$1" != update ] || return 1
    removed=$(apt-get --simulate --no-install-recommends "$@" -o APT::Get::Remove=true 2>/dev/null |
        awk '$1 == "Remv" { printf " %s", $2 }')
    [ -n "$removed" ] || return 1
    echo "These installed packages conflict with the ones that this node needs:$removed"
    echo "No package was removed. Remove them yourself if they are not in use, and run this command again."
    return 1
}

# pyScss randomly fails the configuration of Horizon's package: https://github.com/Kronuz/pyScss/issues/323.
retry() { "$@" || { dpkg --configure --pending && "$@"; }; }

if [ "$2" = upgrade ]; then
    apt update
    retry apt upgrade --with-new-pkgs
else
    agents=$3
    shift 3
    dpkg --configure --pending || true
    if [ $# -gt 0 ]; then
        apt update
        retry apt install --no-upgrade "$@"
    fi
    # dpkg needs no package lists. apt adds missing dependencies, and waits for the lock if dpkg did not get it.
    if [ -n "$agents" ] && ! dpkg --force-confold --install "$agents"; then
        apt update
        apt install --fix-broken
        dpkg --force-confold --install "$agents"
    fi
fi

[ -d /run/systemd/system ] || exit 0
for unit in $units; do
    if [ "$(systemctl is-enabled "$unit" 2>/dev/null)" = enabled ]; then systemctl disable "$unit"; fi
done
