#!/bin/sh
# Usage: adapt true|false NAME ADDRESS...
# Prints a JSON list of the files that need a correction. With "true", it also corrects them.
set -e
applies=$1; shift
needed=
needs() {
    needed="${needed:+$needed, }\"$1\""
    $applies
}
# On Debian 12, Horizon's package enables this site without mod_ssl, so Apache would not start.
site=/etc/apache2/sites-enabled/default-ssl.conf
if [ -e $site ] && [ ! -e /etc/apache2/mods-enabled/ssl.load ] && needs $site; then
    a2dissite -q default-ssl >&2
fi
# uWSGI exits if it cannot enter Keystone's AppArmor profile, for example in a container.
ini=/etc/keystone/keystone-uwsgi.ini
if [ ! -d /sys/kernel/security/apparmor ] && [ ! -L $ini ] && timeout 5 grep -qs ^apparmor-profile $ini && needs $ini; then
    # Edit the file as the directory's owner, who could replace the file with a link to one of root's files.
    runuser -u "$(stat -c %U /etc/keystone)" -- sed -i 's/^apparmor-profile/#&/; /^plugins/s/,apparmor//' $ini
fi
while [ $# -gt 0 ]; do
    found=$(getent ahosts "$1" | cut -d' ' -f1)
    if { ! echo "$found" | grep -qxF -e "$2" || echo "$found" | grep -q '^127\.'; } && needs /etc/hosts; then
        hosts=$(readlink -f /etc/hosts); new=$hosts.quorate-new
        cp -p "$hosts" "$new"
        awk -v name="$1" -v address="$2" '/^ *#/ { print; next }
            { line = $1; for (i = 2; i <= NF; i++) if ($i != name) line = line " " $i; else found = 1 }
            !found { print } found && line != $1 { print line } { found = 0 }
            END { print address, name }' "$hosts" >"$new"
        sync "$new"
        # Overwrite the file if mv fails. In a container, the file is a mount point and cannot be replaced.
        mv "$new" "$hosts" 2>/dev/null || { cat "$new" >"$hosts"; rm "$new"; }
    fi
    shift 2
done
echo "[$needed]"
