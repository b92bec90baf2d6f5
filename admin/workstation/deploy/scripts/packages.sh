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

# Retries a failed command once, because pyScss randomly fails the configuration of Horizon's package:
# https://github.com/Kronuz/pyScss/issues/323.
retry() { "$@" || { dpkg --configure --pending && "$@"; }; }

# This directory exists while work is postponed, so the next run finishes that work after an interruption.
postponed=/var/lib/quorate-postponed
manage=/usr/share/openstack-dashboard/manage.py

# Postpones the compilation of Python modules. Otherwise each of several hundred packages would start Python, on one
# processor. Only this script's apt finds the replacement program, which leaves private directories to the real one.
postpone_compilation() {
    install -d -m 755 $postponed
    cat >$postponed/py3compile <<'END'
#!/bin/sh
[ "$# $1" = "2 -p" ] || [ ! -x /usr/bin/py3compile ] || exec /usr/bin/py3compile "$@"
END
    chmod 755 $postponed/py3compile
}

# Postpones the build of Horizon's static files, which would otherwise run again when openstack-dashboard-apache has
# changed WEBROOT. Horizon's package skips the build while manage.py is not executable.
postpone_static_files() {
    if [ ! -e $manage ] && ! dpkg-statoverride --list $manage; then
        touch $postponed/static
        dpkg-statoverride --add root root 644 $manage
    fi
}

finish_postponed() {
    [ -d $postponed ] || return 0
    if [ -e $postponed/static ]; then
        [ ! -e $manage ] || chmod 755 $manage
        if dpkg-statoverride --list $manage; then dpkg-statoverride --remove $manage; fi
    fi
    echo "Byte-compiling the Python modules"
    # No service imports the test suites. A module that is not compiled still works, so a failure is only logged.
    (umask 022 && find /usr/lib/python3/dist-packages -name tests -prune -o -name '*.py' -print0 |
        xargs -0 -r -n 500 -P "$(nproc)" /usr/bin/python3 -I -W ignore -m compileall -q) || true
    rm -r $postponed
}

install_packages() {
    last=
    for package; do
        shift
        if [ "$package" = openstack-dashboard-apache ]; then last=$package; else set -- "$@" "$package"; fi
    done
    postpone_compilation
    [ -z "$last" ] || postpone_static_files
    eval "$(apt-config shell search_path DPkg::Path)"
    status=0
    retry apt install --no-upgrade --no-remove -o "DPkg::Path=$postponed:${search_path:-$PATH}" "$@" || status=$?
    finish_postponed
    [ $status = 0 ] || exit $status
    [ -n "$last" ] || return 0
    retry apt install --no-upgrade --no-remove "$last"
    # Build the static files if they are still missing. With other answers in debconf, WEBROOT has not changed.
    [ -d /var/lib/openstack-dashboard/static/dashboard ] || retry dpkg-reconfigure openstack-dashboard
}

finish_postponed
if [ "$2" = upgrade ]; then
    apt update
    retry apt upgrade --with-new-pkgs
else
    agents=$3
    shift 3
    dpkg --configure --pending || true
    if [ $# -gt 0 ]; then
        apt update
        install_packages "$@"
    fi
    # dpkg needs no package lists. apt adds missing dependencies, and waits for the lock if dpkg did not get it.
    if [ -n "$agents" ] && ! dpkg --force-confold --install "$agents"; then
        [ $# -gt 0 ] || apt update
        apt install --fix-broken
        dpkg --force-confold --install "$agents"
    fi
fi

[ -d /run/systemd/system ] || exit 0
for unit in $units; do
    if [ "$(systemctl is-enabled "$unit" 2>/dev/null)" = enabled ]; then systemctl disable "$unit"; fi
done
