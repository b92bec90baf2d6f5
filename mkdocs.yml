site_name: Quorate
site_dir: build/docs
# The site works offline, straight from the file system.
use_directory_urls: false
theme:
  name: readthedocs
  highlightjs: false
extra_css: [style.css]
hooks: [docs/hooks.py]
exclude_docs: |
  hooks.py
  __pycache__/

strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

# The runbooks have an index of their own.
not_in_nav: |
  /runbooks/

nav:
  - Overview: README.md
  - contents.md
  - Tutorials:
      - guides/tutorial.md
      - guides/deploy.md
      - guides/first-server.md
  - Outages:
      - guides/troubleshooting.md
      - Runbooks: runbooks/README.md
      - guides/recovery.md
  - Routine tasks:
      - guides/change.md
      - guides/backup.md
      - guides/growth.md
      - guides/add-service.md
      - guides/fencing.md
      - guides/firewall.md
      - guides/tls.md
      - guides/dns.md
      - guides/compute.md
      - guides/galera.md
      - guides/ndb.md
      - guides/rabbitmq.md
      - guides/quorum-queues.md
      - guides/migrate.md
      - guides/configure.md
      - guides/cib.md
      - guides/drill.md
      - guides/lab.md
      - guides/faults.md
  - Reference:
      - reference/topology.md
      - reference/topology-keys.md
      - reference/cli.md
      - reference/agents.md
      - reference/agent-behaviour.md
      - reference/services.md
      - reference/state.md
      - reference/lint-rules.md
      - reference/ndb-rules.md
      - results/failover.md
      - results/comparison.md
      - results/scale.md
      - results/cost.md
      - results/commands.md
      - results/gate.md
  - Explanation:
      - architecture.md
      - guides/health.md
      - limits.md
      - upstream-bugs.md
      - SECURITY.md
  - Project:
      - CONTRIBUTING.md
      - CHANGELOG.md
