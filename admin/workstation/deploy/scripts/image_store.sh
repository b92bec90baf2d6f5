#!/bin/sh
# Usage: image_store options CONFIG FRAGMENT 'NAME|NAME...'
#        image_store create|open|remove FILE
# Runs as Glance's user. `options` prints the sections and the named options, except those in Quorate's own FRAGMENT.
set -e
case $1 in
    options)
        for file in "$2" "$2".d/*.conf; do
            if [ ! -e "$file" ] || [ "${file##*/}" = "$3" ]; then continue; fi
            # An indented line continues the option before it.
            awk -v names="$4" '!/^[ \t]/ { wanted = /^\[/ || $0 ~ "^(" names ")[ \t]*[=:]" } wanted' <"$file"
            echo
        done
        ;;
    create)
        # Create the directory if it is missing, as Glance does.
        mkdir -p -- "${2%/*}"
        umask 077
        touch -- "$2"
        ;;
    open) dd if=/dev/null of="$2" conv=nocreat status=none ;;
    remove) rm -f -- "$2" ;;
esac
