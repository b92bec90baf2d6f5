#!/bin/sh
# Usage: undo_timer.sh DIRECTORY SECONDS
# Run DIRECTORY/undo once DIRECTORY/alive has not been touched for SECONDS.
# It counts instead of reading the clock, which may be stepped.
cd "$1" || exit 0
quiet=0
while [ $quiet -lt "$2" ]; do
    sleep 1
    [ -e undo ] || exit 0
    if rm alive 2>/dev/null; then quiet=0; else quiet=$((quiet + 1)); fi
done
echo "undoing a fault, because the drill is gone"
for _ in $(seq 1200); do
    [ -e undo ] || exit 0
    sh -e undo && exec rm -r "$1"
    sleep 3
done
