#!/bin/bash
# `make demo`: generate a CIB, load it with crmsh, verify it, and simulate the loss of each node.
# It works on files in build/demo, or in the directory given as the argument, and never contacts a cluster.
set -euo pipefail
cd "$(dirname "$0")/.."

readonly TOPOLOGY=examples/minimal.yaml
readonly OUTPUT=${1:-build/demo}
export PATH=$PATH:/usr/sbin

# The CIB tools need few libraries, and Debian's packages install much faster than the development environment.
packages=(crmsh pacemaker-cli-utils)
python=.venv/bin/python
if [ ! -e .venv/.runtime ] && [ ! -e .venv/.installed ]; then
    packages+=(python3-{click,jinja2,lxml,rich,yaml})
    python=/usr/bin/python3
fi

is_ready() {
    type -P crm crm_verify crm_simulate &&
        $python -c 'import sys, click, jinja2, lxml, rich, yaml; assert sys.version_info >= (3, 11)'
} >/dev/null 2>&1

quorate() { PYTHONPATH=.src $python -c 'from quorate.cli.main import main; main()' "$@"; }

# For an ordinary user, crmsh exits even if it only edits a file, unless this launcher starts it.
crm() {
    if [ "$(id -u)" = 0 ]; then command crm "$@"; else /usr/bin/python3 -I tests/support/cib/crm.py "$@"; fi
}

# Print the heading $1 and the command $2, and run the command.
step() {
    printf '\n%s\n$ %s\n' "$1" "$2"
    eval "$2"
}

if ! is_ready; then
    lab/setup.sh only "${packages[@]}"
    is_ready || {
        echo "demo: install Python 3.11 or later and the equivalents of ${packages[*]}, and repeat this command" >&2
        exit 3
    }
fi

mkdir -p "$OUTPUT"
printf -v directory %q "$OUTPUT"
# Only cluster nodes have the agents, so crmsh cannot check their parameters here.
export CRM_CONFIG_FILE=$OUTPUT/crm.conf
printf '[core]\nignore_missing_metadata = yes\n' >"$CRM_CONFIG_FILE"
cp examples/empty-cluster.xml "$OUTPUT/cib.xml"

step "1. Generate the configuration of three controllers with Galera, RabbitMQ and Keystone." \
    "quorate cib generate $TOPOLOGY --format crm -o $directory/cluster.crm"
step "2. Load it with crmsh into a file that holds a new cluster's CIB. The agents need not be installed." \
    "CIB_file=$directory/cib.xml crm configure load update $directory/cluster.crm" </dev/null
step "3. Have Pacemaker verify the result." \
    "crm_verify --xml-file $directory/cib.xml"
step "4. Simulate the loss of each node with Pacemaker's scheduler. Two instances of each service must remain." \
    "quorate cib prove $directory/cib.xml -k 2 --only 'loss of n?' --no-symmetry --table --quiet"
printf "\nAll four steps passed. Read %s, or run 'make lab' to test a real cluster in Docker.\n" "$OUTPUT/cluster.crm"
