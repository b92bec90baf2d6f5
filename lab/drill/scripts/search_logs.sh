#!/bin/sh
# Usage: search_logs.sh PATTERN
# Succeeds if a log or the journal has got a matching line recently. It prints nothing.
{
    find /var/log/ -type f -mmin -2 ! -path '/var/log/journal/*' -exec tail -qc 8M {} +
    journalctl --quiet --since=-2min --output=cat
} 2>/dev/null | grep -aq -- "$1"
