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

nav:
  - Overview: README.md
  - Guides:
      - guides/tutorial.md
      - guides/lab.md
      - guides/install.md
      - guides/access.md
      - guides/deploy.md
      - guides/first-server.md
      - guides/change.md
      - guides/migrate.md
      - guides/configure.md
      - guides/tls.md
      - guides/doctor.md
      - guides/troubleshooting.md
      - guides/upgrade.md
      - guides/check-cib.md
      - guides/change-cib.md
      - guides/layouts.md
      - guides/health.md
      - guides/sentinel.md
      - guides/galera.md
      - guides/ndb.md
      - guides/ndb-schemas.md
      - guides/recovery.md
      - guides/rabbitmq.md
      - guides/rabbitmq-recovery.md
      - guides/quorum-queues.md
      - guides/sizing.md
      - guides/openstack.md
      - guides/control-plane.md
      - guides/dns.md
      - guides/compute.md
      - guides/chaos.md
      - guides/drill.md
      - guides/benchmarks.md
  - Reference:
      - reference/agents.md
      - reference/agent-behaviour.md
      - reference/state.md
      - reference/topology.md
      - reference/cli.md
      - reference/lint-rules.md
      - reference/ndb-rules.md
  - Results:
      - results/tests.md
      - results/power.md
      - results/comparison.md
      - results/cloud.md
      - results/deploy.md
      - results/drill.md
      - results/incidents.md
      - results/migration.md
      - results/ndb.md
      - results/overhead.md
      - results/scale.md
      - results/prove.md
  - Project:
      - architecture.md
      - SECURITY.md
      - CONTRIBUTING.md
      - CHANGELOG.md
