#!/bin/sh
# Usage: power_on.sh NODE PROPERTY OPTION
# Restores the cluster's fencing action with crm_attribute's OPTION, and powers NODE on. It can be repeated.
rc=0
crm_attribute --type crm_config --name "$2" "$3" || rc=$?
# A device with a delay could otherwise switch the node off after it has been switched on.
waited=0
while crm_mon --output-as=xml | grep '<fence_event.* status="pending"' | grep -qF " target=\"$1\""; do
    if [ $waited -ge 60 ]; then
        echo "a fencing action for $1 is still pending" >&2
        exit 1
    fi
    waited=$((waited + 1))
    sleep 1
done
stonith_admin --unfence="$1" --timeout=60 || rc=$?
exit $rc
