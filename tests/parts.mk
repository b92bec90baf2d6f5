# The parts of `make test-all` and `make soak`. The Makefile includes this file.
# The target part-NAME runs one part, and writes $(RESULTS)/NAME.xml. tests/lab/parts.yaml lists its lab tests.

TEST_ALL_PARTS := offline core outcomes galera-data rabbitmq-data broken-agents ndb migration servers \
  reference-default reference-original reference-recommended
SOAK_PARTS := agents incidents matrices security tools harness random compute ndb-matrices heartbeat khepri \
  address sick power declared deployment repairs changes machines membership drill cloud first-server \
  current-openstack debian13-cloud host corpus backup ndb-backup random-single upgrade

# A part that fails does not keep the others from running. Each has its own make, so that lab-down runs again.
define run_parts
$(if $(filter-out $(1),$(PARTS)),$(error $@ has no part $(filter-out $(1),$(PARTS)). Its parts are: $(1)))
+@failed=; for part in $(or $(PARTS),$(1)); do $(MAKE) --no-print-directory part-$$part || failed+=" $$part"; done; \
  if [ -n "$$failed" ]; then echo "These parts have failed:$$failed" >&2; exit 1; fi
endef

PART = $(@:part-%=%)
JUNIT = --junit-xml $(RESULTS)/$(PART).xml --override-ini junit_suite_name=$(PART)
ON_LAB = $(BIN)/pytest --verbose --durations 15 $(JUNIT) -m lab tests/lab
DOWN = $(QUORATE) lab down --name $(LAB)

.PHONY: $(addprefix part-,$(TEST_ALL_PARTS) $(SOAK_PARTS)) lab-test-packages
$(addprefix part-,$(TEST_ALL_PARTS) $(SOAK_PARTS)): $(VENV)/.installed

part-offline: packages check
	@lab/setup.sh packages debhelper lintian prometheus openssh-server memcached pcs nftables iproute2
	$(OFFLINE) $(JUNIT) -m 'not lab$(UNLESS_ROOT)'

part-corpus: packages
	QUORATE_CORPUS=all $(BIN)/pytest $(JUNIT) -m '' --numprocesses auto --dist worksteal --timeout 7200 \
	  tests/unit/cib/crmsh/test_round_trip.py tests/unit/cib/prove/test_corpus.py tests/unit/cib/test_corpus_output.py

# These parts share the default lab, and leave it running.
SHARING_PARTS := core outcomes galera-data rabbitmq-data broken-agents \
  agents incidents matrices security tools harness random
$(addprefix part-,$(SHARING_PARTS)): engine
	$(UP)
	$(ON_LAB) --part $(PART)

part-galera-data part-security part-tools: lab-test-packages
lab-test-packages:
	@lab/setup.sh packages libfaketime strace

# All other parts create their own labs. A second running lab would compete for the CPUs and cause timeouts.
part-debian13-cloud: override RELEASE = 13

$(addprefix part-,ndb migration compute ndb-matrices heartbeat khepri drill): engine lab-down
	$(ON_LAB) --part $(PART)

$(addprefix part-,deployment repairs changes machines membership): engine lab-down
	$(ON_LAB) --part $(PART)

$(addprefix part-,reference-default reference-original reference-recommended upgrade): engine lab-down
	$(ON_LAB) --part $(PART) --capture no

part-address part-sick part-random-single: engine lab-down
	$(UP) --topology lab/topologies/vip.yaml
	$(ON_LAB) --part $(PART) --capture no
	$(DOWN)

part-power: engine lab-down
	$(UP) --topology lab/topologies/ipmi.yaml
	$(ON_LAB) --part $(PART) --capture no
	$(DOWN)

part-backup: engine
	$(UP)
	$(ON_LAB) --part backup --capture no
	$(DOWN)

part-declared: engine
	$(UP)
	$(ON_LAB) --part declared --capture no
	$(DOWN)

part-current-openstack: engine lab-down
	$(ON_LAB) --part current-openstack

part-first-server: engine lab-down
	$(ON_LAB) --part first-server --capture no --exitfirst

part-host: engine lab-down
	@lab/setup.sh packages qemu-system-x86
	$(ON_LAB) --part host --capture no

part-servers: engine lab-down
	QUORATE_PROFILE=cloud $(ON_LAB) --part servers
	$(DOWN)

part-cloud: engine lab-down
	QUORATE_DB=$(DB) $(ON_LAB) --part cloud
	$(DOWN)

# These repeat other parts on the other database or release.
part-ndb-backup: engine lab-down
	$(UP) --topology lab/topologies/ndb.yaml
	$(ON_LAB) --part backup --part galera-data -k 'test_backup.py and not constant_memory' --capture no
	$(DOWN)

part-debian13-cloud: engine lab-down
	QUORATE_PROFILE=cloud $(ON_LAB) --part servers --part cloud
	$(DOWN)
