#!/bin/bash
# Check every shell file with shellcheck, and every Erlang file with erlc. Jinja templates are not complete programs.
set -euo pipefail
cd "$(dirname "$0")/.."

# Git is not asked for the list, so that this also works in an unpacked release.
readonly DIRECTORIES=(.ci admin agents cib cli debian docs examples lab lib tests)

sources() {
    find "${DIRECTORIES[@]}" \( -name __pycache__ -o -name .state -o -name quorate-agents \) -prune -o -type f "$@" -print0
}

shell_files() {
    local file
    sources -name '*.sh'
    sources ! -name '*.*' | while read -r -d '' file; do
        if [[ $(head -n 1 "$file" | tr -d '\0') =~ ^#!.*[/\ ](ba)?sh(\ |$) ]]; then
            printf '%s\0' "$file"
        fi
    done
}

shell_files | xargs -0 shellcheck
# With strong_validation, erlc writes no files.
sources -name '*.erl' | xargs -0 erlc -Werror -DWITHOUT_RABBITMQ +strong_validation
