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
  - contents.md
  - guides/tutorial.md
  - In an outage:
      - guides/troubleshooting.md
      - guides/recovery.md
      - guides/backup.md
  - Set up:
      - guides/deploy.md
      - guides/first-server.md
      - guides/migrate.md
      - guides/configure.md
      - guides/tls.md
      - guides/dns.md
      - guides/compute.md
  - Operate:
      - guides/change.md
      - guides/growth.md
      - guides/add-service.md
      - guides/cib.md
      - guides/health.md
      - guides/galera.md
      - guides/ndb.md
      - guides/rabbitmq.md
      - guides/quorum-queues.md
  - Test:
      - guides/lab.md
      - guides/faults.md
      - guides/drill.md
  - Reference:
      - reference/topology.md
      - reference/cli.md
      - reference/agents.md
      - reference/agent-behaviour.md
      - reference/services.md
      - reference/state.md
      - reference/lint-rules.md
      - reference/ndb-rules.md
  - Results:
      - results/tests.md
      - results/failover.md
      - results/comparison.md
      - results/scale.md
  - Project:
      - architecture.md
      - limits.md
      - upstream-bugs.md
      - SECURITY.md
      - CONTRIBUTING.md
      - CHANGELOG.md
