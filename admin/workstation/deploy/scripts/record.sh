#!/bin/sh
# Usage: record JSON
# Records the site and the revision to which this node belongs. A power loss leaves the old record or the new one.
set -e
umask 022
record=/var/lib/quorate-site.json
printf '%s\n' "$1" >$record.new
sync $record.new
mv $record.new $record
sync /var/lib/
