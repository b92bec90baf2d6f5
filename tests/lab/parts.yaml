# The part that each lab test belongs to. The Makefile prepares the lab for each part, and runs `pytest --part NAME`.
#
# An entry is a file in this directory, or a class, a test or one case of a test, as pytest names them.
# The most specific entry decides. tests/conformance/test_parts.py fails if a test has no entry, or an entry no test.

# ---- make test-lab ----

core:
  - test_agents.py::test_ocf_tester_passes
  - test_cluster.py::test_a_frozen_node_is_fenced
  - test_loading.py::test_load_crmsh_syntax
  - test_loading.py::test_load_xml
  - test_recovery.py::test_a_total_outage_of_database_and_broker_loses_nothing
  - test_sentinel.py::test_killed_service_is_reported_by_the_sentinel

# ---- make test-all ----

# One real case for each outcome that is not about data: restarted, degraded, withdrawn, adopted, refused, rolled back.
outcomes:
  - compute/test_metadata_redirect.py::test_instance_reaches_nova_only_while_started
  - compute/test_ovs_redirect.py::test_chosen_destinations_take_the_fast_link_while_it_is_up
  - test_agents.py::test_api_without_its_database_is_degraded_and_not_restarted[keystone]
  - test_agents.py::test_no_secret_in_a_process_list_a_log_or_the_cib
  - test_agents.py::test_probe_and_stop_work_where_the_service_is_not_installed
  - test_agents.py::test_validate_reports_invalid_parameters
  - test_broker_failover.py::test_the_consumer_of_a_deleted_queue_is_cancelled_and_can_declare_it_again
  - test_cluster.py::test_a_row_can_be_updated_after_another_session_has_changed_it
  - test_cluster.py::test_collected_archive_has_all_logs_and_no_secrets
  - test_cluster.py::test_secrets_have_strict_permissions_and_are_not_in_container_metadata
  - test_cluster.py::test_status_as_json
  - test_cluster.py::test_three_nodes_are_online_with_quorum
  - test_cluster.py::test_up_is_idempotent
  - test_dns_alias.py::test_stops_keep_the_last_record_and_a_start_replaces_it
  - test_external_servers.py
  - test_file_safety.py
  - test_incidents.py::test_instance_that_alone_fails_its_clients_loses_its_traffic[wrong-service-password]
  - test_incidents.py::test_mistyped_probe_path_stops_no_keystone
  - test_node_boot.py::test_services_run_in_the_distributions_units
  - test_ocf_schema.py
  - test_package.py::test_monitors_and_the_sentinel_survive_an_upgrade
  - test_prove.py::test_failed_resources_are_recovered_in_place
  - test_recovery.py::test_the_policy_mirrors_queues_on_all_nodes
  - test_rendered_config.py::test_install_script_sets_owners_and_protects_existing_keys
  - test_safe_load.py::test_busy_cluster_keeps_everything_else[true]
  - test_sentinel.py::test_every_service_is_watched_on_every_node
  - test_sentinel.py::test_hung_service_is_detected_within_seconds
  - test_ssh.py
  - test_systemd.py::test_only_the_agent_restarts_a_crashed_service[galera]

# The regression tests for lost rows, and representative cases of the matrices of damaged files and mistakes.
galera-data:
  - test_absent_nodes.py::test_galera_does_not_wait_for_a_node_that_left_before_the_outage
  - test_absent_nodes.py::test_galera_recovers_from_a_total_outage_during_ddl
  - test_damaged_files.py::test_galera[zero-galera-redo-log]
  - test_backup.py::test_killed_halfway
  - test_galera_defaults.py
  - test_galera_divergence.py
  - test_galera_filter.py
  - test_galera_mistakes.py::test_the_node_keeps_its_data_and_returns_once_corrected[tmpdir]
  - test_galera_safety.py
  - test_galera_tls.py::test_an_ist_writes_to_a_closed_descriptor_only_with_galeras_own_tls[default]
  - test_incidents.py::test_cluster_restarts_after_a_crash_during_an_sst
  - test_incidents.py::test_power_loss_loses_nothing
  - test_incidents.py::test_zeroed_redo_log_counts_as_an_absent_node
  - test_systemd.py::test_bootstrap_option_does_not_outlive_the_agent

# The same for lost messages.
rabbitmq-data:
  - test_absent_nodes.py::test_rabbitmq_starts_without_an_absent_member
  - test_absent_nodes.py::test_stale_broker_does_not_overwrite_newer_tables
  - test_damaged_files.py::test_rabbitmq[zero-rabbitmq-wal]
  - test_incidents.py::test_bugs_found_by_random_faults
  - test_incidents.py::test_isolated_broker_confirms_nothing_on_a_new_channel
  - test_lost_raft_logs.py
  - test_minority_broker.py
  - test_paused_broker.py
  - test_rabbitmq_data.py
  - test_rabbitmq_data.py::test_broker_returns_with_its_queues_once_a_mistake_is_corrected[unknown-option]
  - test_rabbitmq_data.py::test_broker_returns_with_its_queues_once_a_mistake_is_corrected[unmounted-volume]
  - test_rabbitmq_safety.py

broken-agents:
  - broken/test_broken_agents.py

ndb:
  - test_foreign_schemas.py::test_alter_script_changes_nothing_unless_the_live_rows_fit
  - test_ndb.py::test_a_commit_whose_receipt_is_gone_is_not_acknowledged
  - test_ndb.py::test_a_lock_wait_timeout_after_the_commit_does_not_reach_the_client
  - test_ndb.py::test_a_silent_node_costs_clients_less_than_ten_seconds
  - test_ndb.py::test_deploy_changes_parameters_on_one_node_at_a_time
  - test_ndb.py::test_every_table_of_the_services_is_in_ndb
  - test_ndb.py::test_nothing_acknowledged_is_lost[kill-ndb-data]
  - test_ndb.py::test_only_old_receipts_expire
  - test_ndb.py::test_total_outage_loses_replicated_commits_but_no_durable_commits
  - test_ndb.py::test_total_outage_with_an_absent_node_needs_confirmation
  - test_ndb.py::test_transactions_that_a_data_node_restart_aborts_are_applied_exactly_once
  - test_ndb_safety.py::test_damaged_node_heals_or_names_the_command[zero-ndb-data-system-file]
  - test_ndb_safety.py::test_mistake_leaves_the_files_and_the_node_returns_after_its_correction[initial]
  - test_ndb_safety.py::test_second_cluster_is_stopped_and_keeps_its_data
  - test_ndb_safety.py::test_stop_of_a_restarting_node_does_not_harm_its_only_donor

migration:
  - test_migration.py

servers:
  - cloud/test_clients.py::test_servers_boot_during_a_fault[servers-pull-plug]

reference-default:
  - test_reference_clusters.py::test_from_deployment_to_restore[default]

reference-original:
  - test_reference_clusters.py::test_from_deployment_to_restore[original]

reference-recommended:
  - test_reference_clusters.py::test_from_deployment_to_restore[recommended]

# ---- make soak ----

agents:
  - test_agents.py
  - test_apache_layouts.py
  - test_apache_unmanaged.py
  - test_api_layouts.py
  - test_database_password.py
  - test_dns_alias.py
  - test_dns_alias_cluster.py
  - test_network_layouts.py
  - test_package.py
  - test_reload.py
  - test_sentinel.py
  - test_standalone.py
  - test_systemd.py
  - test_temporary_measures.py
  - test_upgrade.py

backup:
  - test_backup.py

incidents:
  - test_absent_nodes.py
  - test_broker_failover.py
  - test_galera_backup.py
  - test_galera_safety.py::test_account_changes_do_not_wait_for_a_start_script_that_hangs_after_the_upgrade
  - test_in_doubt_transactions.py
  - test_busy_host.py
  - test_incidents.py
  - test_incidents.py::test_bugs_found_by_random_faults[hang-galera-without-outage]
  - test_incidents.py::test_bugs_found_by_random_faults[kill-galera-on-all-without-stall]
  - test_incidents.py::test_bugs_found_by_random_faults[power-off-on-two-without-stall]
  - test_lost_routes.py
  - test_mirrors.py
  - test_recovery.py
  - test_surviving_brokers.py

matrices:
  - test_damaged_files.py
  - test_galera_mistakes.py
  - test_rabbitmq_data.py::test_broker_returns_with_its_queues_once_a_mistake_is_corrected

security:
  - test_galera_tls.py
  - test_rabbitmq_tls.py
  - test_rendered_config.py
  - test_secure_defaults.py
  - test_tls_everywhere.py

tools:
  - test_rehearsal.py
  - test_horizon.py
  - test_doctor.py
  - test_growth_and_updates.py
  - test_foreign_schemas.py
  - test_loading.py
  - test_migration_one_node.py
  - test_ndb_tables.py
  - test_plan.py
  - test_prove.py
  - test_prove_differential.py
  - test_safe_load.py
  - test_shortages.py
  - test_status.py

harness:
  - test_audits.py
  - test_benchmarks.py
  - test_chaos.py
  - test_cluster.py
  - test_faults.py
  - test_node_boot.py
  - test_workloads.py

compute:
  - compute/test_guest.py
  - compute/test_managers.py
  - compute/test_metadata_redirect.py
  - compute/test_ovs_redirect.py

ndb-matrices:
  - test_database_password.py::test_mysql
  - test_foreign_schemas.py::test_what_convert_accepts_loads_into_ndb
  - test_ndb.py
  - test_ndb_safety.py
  - test_ndb_setup.py
  - test_network_layouts.py::test_ndb_forms_a_cluster_on_ipv6
  - test_systemd.py::test_ndb_nodes_run_in_the_shipped_units
  - test_tls_everywhere.py::test_ndb_admits_only_nodes_with_a_certificate

heartbeat:
  - test_drill.py::test_a_cluster_with_the_heartbeat_agents_is_measured
  - test_heartbeat_agents.py
  - test_node_boot.py::test_lab_falls_back_to_direct_supervision

address:
  - test_amqp_scale.py
  - test_composed_faults.py
  - test_floating_address.py
  - test_pulled_plug.py
  - test_sick.py
  - test_sick_reports.py

declared:
  - test_declared_services.py

sick:
  - test_sick.py::test_clients_fail_over

khepri:
  - test_khepri.py

deployment:
  - test_deploy.py::test_the_guides_topology_needs_no_tuning_on_minimal_machines
  - test_deploy.py::TestFirstDeployment

repairs:
  - test_deploy.py::TestRepairs

changes:
  - test_deploy.py::TestChanges

machines:
  - test_deploy.py::TestMachines

membership:
  - test_deploy.py::TestMembership

drill:
  - test_drill.py
  - test_quorum_queues_guide.py

cloud:
  - cloud/test_clients.py
  - cloud/test_neutron.py
  - cloud/test_services.py

first-server:
  - test_first_server.py

current-openstack:
  - test_current_openstack.py

random:
  - test_random_faults.py

random-single:
  - test_random_faults.py::test_drawn_faults_and_harmless_events_are_survived

power:
  - test_power_devices.py

upgrade:
  - test_previous_release.py

host:
  - test_host.py
