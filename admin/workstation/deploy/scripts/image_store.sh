#!/bin/sh
# Usage: image_store options CONFIG FRAGMENT
#        image_store create|open|remove FILE
# Runs as Glance's user. `options` prints the settings of the stores, except those in Quorate's own FRAGMENT.
set -e
case $1 in
    options)
        for file in "$2" "$2".d/*.conf; do
            if [ ! -e "$file" ] || [ "${file##*/}" = "$3" ]; then continue; fi
            sed -nE '/^(\[|enabled_backends|default_store|filesystem_store_datadir)/p' "$file"
            echo
        done
        ;;
    create)
        # Glance also creates a missing directory.
        mkdir -p -- "${2%/*}"
        umask 077
        touch -- "$2"
        ;;
    open) dd if=/dev/null of="$2" conv=nocreat status=none ;;
    remove) rm -f -- "$2" ;;
esac
