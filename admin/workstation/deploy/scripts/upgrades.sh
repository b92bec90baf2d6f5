#!/bin/sh
# Usage: upgrades download | installed | outdated
#   download    Refreshes the package lists, and fetches the newer packages. It installs nothing.
#   installed   Prints a line for each package: dpkg's state, the name and the version.
#   outdated    Prints what apt would do in order to upgrade every package, even one that is held.
set -e
export DEBIAN_FRONTEND=noninteractive LC_ALL=C

# Waits until apt's package lists are unlocked. apt-daily.service may hold that lock, and DPkg::Lock::Timeout does not
# wait for it.
wait_for_lists() {
    for _ in $(seq 300); do
        lslocks --noheadings --notruncate --output PATH | grep -qx /var/lib/apt/lists/lock || return 0
        sleep 2
    done
}

# shellcheck disable=SC2016  # apt and dpkg expand their formats.
case $1 in
    download)
        wait_for_lists
        # By default, apt only warns about a repository that it cannot reach, and then finds nothing to upgrade.
        apt-get --quiet --error-on=any update
        if [ -z "$(apt-get indextargets --format '$(FILENAME)' 'Identifier: Packages')" ]; then
            echo "apt has no repository. Add one to /etc/apt/sources.list.d"
            exit 1
        fi
        apt-get --quiet --yes --download-only --no-install-recommends --with-new-pkgs -o DPkg::Lock::Timeout=600 upgrade
        ;;
    installed) dpkg-query --show --showformat '${db:Status-Status} ${binary:Package} ${Version}\n' ;;
    outdated) apt-get --simulate --ignore-hold --no-install-recommends dist-upgrade ;;
    *) exit 2 ;;
esac
