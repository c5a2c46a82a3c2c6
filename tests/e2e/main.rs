//! End-to-end tests: real daemons and Docker Engines on hosts made of namespaces, used through `clusterctl`.
//! A name with a number, such as `fault_13_power_loss`, refers to the lists in `docs/faults.md`.
//!
//! Most tests share one cluster and run in this order. Each finds the cluster healthy and must leave it
//! healthy. `E2E=1 cargo test -p tests --test e2e` runs all tests, or some with a filter; without `E2E=1`
//! they are reported as ignored. `KEEP_LAB=1` keeps the lab for inspection. Start with `cluster.rs`.

mod access;
mod acme_issuer;
mod autoscaling;
mod basics;
mod bundles;
mod certificates;
mod chaos;
mod clients;
mod cluster;
mod daemon_faults;
mod debian_packages;
mod deployments;
mod engine_faults;
mod fake_images;
mod grpc;
mod hooks;
mod host_faults;
mod host_firewalls;
mod host_settings;
mod http;
mod images;
mod ingress;
mod joining;
mod logs;
mod mesh;
mod mesh_transport;
mod networks;
mod newer_engine;
mod ordering;
mod projects;
mod queries;
mod rebalancing;
mod recovery;
mod refusals;
mod rollouts;
mod run_command;
mod runbooks;
mod scheduled_jobs;
mod scheduling;
mod secrets;
mod slow_links;
mod systemd;
mod upgrade;
mod volumes;

use cluster::SharedCluster;
use lab::harness::{Trial, run};
use std::process::ExitCode;

fn main() -> ExitCode {
    let shared = SharedCluster::default();
    let mut trials = feature_tests(&shared);
    trials.extend(access_tests(&shared));
    trials.extend(rollout_tests(&shared));
    trials.extend(job_and_rebalancing_tests(&shared));
    trials.extend(fault_tests(&shared));
    trials.push(shared.test("down_leaves_no_containers", basics::down_leaves_no_containers));
    trials.push(shared.test("attack_19_logs_hold_no_secret", logs::no_secrets));
    trials.push(shared.test("logs_contain_no_errors_or_panics", logs::no_errors));
    trials.push(shared.remove_lab("the_lab_is_removed"));
    let alone = engine_faults::fault_18_engine_restarted_under_living_containers;
    trials.push(Trial::lab("fault_18_engine_restarted_under_living_containers", alone));
    trials.push(Trial::lab(
        "the_mesh_connects_hosts_on_separate_segments",
        mesh_transport::the_mesh_connects_hosts_on_separate_segments,
    ));
    trials.extend(newer_engine::trials());
    trials.extend(host_firewalls::trials());
    trials.extend(slow_links::trials());
    let suspect = mesh::suspect_nodes_get_no_new_connections;
    trials.push(Trial::lab("suspect_nodes_get_no_new_connections", suspect));
    let survivor = recovery::fault_04_one_survivor_goes_on;
    trials.push(Trial::lab("fault_04_one_survivor_goes_on", survivor));
    let restored = recovery::fault_04_a_backup_brings_all_back;
    trials.push(Trial::lab("fault_04_a_backup_brings_all_back", restored));
    let expired = recovery::fault_28_all_certificates_have_expired;
    trials.push(Trial::lab("fault_28_all_certificates_have_expired", expired));
    trials.push(Trial::lab("upgrade_from_an_earlier_release", upgrade::from_an_earlier_release));
    trials.push(Trial::lab("the_introduction_stack_runs", images::the_introduction_stack_runs));
    trials.push(Trial::lab("fault_21_chaos_leaves_no_wrong_answer", chaos::faults_of_every_kind));
    // The tests hold the remaining references, so the cluster is dropped after the last test that uses it.
    drop(shared);
    run(trials)
}

/// Features of a healthy cluster, including invalid input.
#[expect(clippy::too_many_lines, reason = "a list of tests")]
fn feature_tests(shared: &SharedCluster) -> Vec<Trial> {
    vec![
        shared.test("deploy_starts_the_example_app", basics::deploy_starts_the_example_app),
        shared.test("scale_up_and_down", basics::scale_up_and_down),
        shared.test(
            "deploy_resets_the_scale_to_the_file",
            basics::deploy_resets_the_scale_to_the_file,
        ),
        shared.test("listings_work_on_every_host_as_text_and_json", basics::listings),
        shared.test("logs_are_merged_and_followed", basics::logs_are_merged_and_followed),
        shared.test("exec_runs_commands_in_a_replica", basics::exec_runs_commands_in_a_replica),
        shared.test(
            "run_returns_output_and_exit_code",
            run_command::run_returns_output_and_exit_code,
        ),
        shared
            .test("run_forwards_input_and_terminal", run_command::run_forwards_input_and_terminal),
        shared.test("healthy_daemons_log_no_warnings", logs::no_warnings),
        shared.test(
            "stats_show_the_usage_of_replicas_and_nodes",
            basics::stats_show_the_usage_of_replicas_and_nodes,
        ),
        shared.test("deploy_rejects_a_missing_image", refusals::image_missing),
        shared.test("attack_13_host_access_is_refused", refusals::attack_13_host_access),
        shared
            .test("fault_34_published_ports_have_one_service", refusals::fault_34_published_ports),
        shared.test(
            "one_off_services_complete_and_orphans_stay",
            deployments::one_off_services_complete_and_orphans_stay,
        ),
        shared.test(
            "an_image_on_one_node_reaches_the_others",
            deployments::an_image_on_one_node_reaches_the_others,
        ),
        shared.test("deploy_rejects_invalid_files", refusals::unknown_keys),
        shared.test("attack_11_unfolding_file_is_refused", refusals::attack_11_unfolding_file),
        shared.test("attack_26_two_admins_racing", refusals::attack_26_two_admins),
        shared.test("attack_16_oversized_messages", refusals::attack_16_oversized),
        shared.test("unschedulable_replicas_name_the_missing_memory", scheduling::no_room),
        shared.test(
            "services_start_after_their_dependencies",
            ordering::services_start_after_their_dependencies,
        ),
        shared.test(
            "built_images_are_distributed_to_all_nodes",
            images::built_images_are_distributed_to_all_nodes,
        ),
        shared.test("read_only_files_reach_every_node", bundles::read_only_files_reach_every_node),
        shared.test("written_files_are_kept", bundles::written_files_are_kept),
        shared.test("replicas_follow_changed_files", bundles::replicas_follow_changed_files),
        shared.test("database_files_stay_in_place", bundles::database_files_stay_in_place),
        shared.test(
            "volumes_of_docker_compose_are_found",
            bundles::volumes_of_docker_compose_are_found,
        ),
        shared.test(
            "volumes_are_listed_adopted_and_removed",
            volumes::volumes_are_listed_adopted_and_removed,
        ),
        shared.test("project_wordpress", projects::wordpress),
        shared.test("project_python_with_a_worker", projects::python_with_a_worker),
        shared.test("project_monitoring", projects::monitoring),
        shared.test("project_message_queue", projects::message_queue),
        shared.test("project_of_several_files", projects::several_files),
        shared.test("service_names_resolve_across_hosts", mesh::service_names_resolve_across_hosts),
        shared.test(
            "service_names_resolve_behind_a_firewall",
            mesh::service_names_resolve_behind_a_firewall,
        ),
        shared.test("service_names_resolve_with_ndots", host_settings::names_resolve_with_ndots),
        shared.test("mesh_traffic_is_encrypted", mesh_transport::mesh_traffic_is_encrypted),
        shared.test(
            "large_responses_pass_a_small_mtu",
            mesh_transport::large_responses_pass_a_small_mtu,
        ),
        shared.test("attack_22_networks_are_apart", mesh::attack_22_networks_are_apart),
        shared.test(
            "networks_of_a_project_are_isolated",
            networks::networks_of_a_project_are_isolated,
        ),
        shared.test("a_job_runs_each_replica_once", ordering::a_job_runs_each_replica_once),
        shared.test(
            "post_start_and_pre_stop_run_once_per_container",
            hooks::post_start_and_pre_stop_run_once_per_container,
        ),
        shared.test("placement_follows_node_labels", scheduling::placement_follows_node_labels),
        shared.test("fault_32_crash_loop_backs_off", scheduling::fault_32_crash_loop),
        shared.test("host_ports_allow_one_replica_per_node", scheduling::host_ports),
        shared.test(
            "attack_19_secrets_reach_containers_only",
            secrets::secrets_reach_containers_only,
        ),
        shared.test("autoscaled_replicas_follow_the_load", autoscaling::replicas_follow_the_load),
        shared.acceptance_test(
            "autoscaled_replicas_are_stopped_after_the_hold_time",
            autoscaling::replicas_are_stopped_after_the_hold_time,
        ),
        shared.test("drain_and_activate", scheduling::drain_and_activate),
        shared
            .test("a_paused_node_keeps_its_replicas", scheduling::a_paused_node_keeps_its_replicas),
        shared.test("global_services_and_binds", scheduling::global_services_and_binds),
        shared.test(
            "http_requests_are_routed_by_host_name",
            http::http_requests_are_routed_by_host_name,
        ),
        shared.test(
            "published_udp_ports_reach_their_service",
            ingress::published_udp_ports_reach_their_service,
        ),
        shared.test(
            "the_cluster_chooses_a_port_and_keeps_it",
            ingress::the_cluster_chooses_a_port_and_keeps_it,
        ),
        shared.test(
            "tls_certificates_are_read_from_secrets",
            ingress::tls_certificates_are_read_from_secrets,
        ),
        shared.test(
            "certificates_are_issued_and_renewed",
            certificates::certificates_are_issued_and_renewed,
        ),
        shared.acceptance_test(
            "certificates_renew_themselves_over_port_443",
            certificates::certificates_renew_themselves_over_port_443,
        ),
        shared.acceptance_test(
            "certificates_explain_failures_of_the_issuer",
            certificates::failures_of_the_issuer_are_explained,
        ),
        shared.test("unhealthy_replicas_are_replaced", scheduling::unhealthy_replicas_are_replaced),
        shared.test("fault_34_foreign_process_on_a_port", scheduling::fault_34_foreign_process),
    ]
}

/// Authentication, joining, and what outsiders can see.
fn access_tests(shared: &SharedCluster) -> Vec<Trial> {
    vec![
        shared.test("attack_19_environment_and_metrics_stay_inside", logs::environment_and_metrics),
        shared.test(
            "attack_02_no_or_foreign_certificate",
            access::attack_02_no_or_foreign_certificate,
        ),
        shared.test("attack_08_join_flood", access::attack_08_join_flood),
        shared.test("attack_18_half_open_connections", access::attack_18_half_open_connections),
        shared.test(
            "contexts_authenticate_remote_clients",
            access::contexts_authenticate_remote_clients,
        ),
        shared.test("attack_05_06_wrong_tokens", joining::attack_05_wrong_tokens),
        shared.test("join_rejects_a_name_in_use", joining::names_in_use),
        shared.test(
            "attack_01_03_04_worker_certificate_then_removed",
            access::attack_01_worker_certificate,
        ),
        shared.test("a_fourth_manager_joins_and_leaves", joining::a_fourth_manager),
    ]
}

/// Rolling updates, rollbacks, and the systemd unit.
fn rollout_tests(shared: &SharedCluster) -> Vec<Trial> {
    vec![
        shared.test("a_rolling_update_drops_no_request", basics::a_rolling_update_drops_no_request),
        shared.test(
            "a_rolling_update_keeps_client_connections",
            rollouts::a_rolling_update_keeps_client_connections,
        ),
        shared.test(
            "a_rolling_update_covers_programs_without_graceful_shutdown",
            rollouts::a_rolling_update_covers_programs_without_graceful_shutdown,
        ),
        shared.test(
            "a_rollout_can_be_paused_and_undone",
            rollouts::a_rollout_can_be_paused_and_undone,
        ),
        shared.test("fault_32_a_bad_release_goes_back", rollouts::a_bad_release_goes_back),
        shared.test(
            "the_daemon_runs_under_the_shipped_systemd_unit",
            systemd::the_daemon_runs_under_the_shipped_systemd_unit,
        ),
    ]
}

/// Scheduled jobs, `restart` and `rebalance`.
fn job_and_rebalancing_tests(shared: &SharedCluster) -> Vec<Trial> {
    vec![
        shared.test("scheduled_jobs_of_the_example_run", scheduled_jobs::the_example_runs),
        shared.test("scheduled_jobs_report_failed_runs", scheduled_jobs::failed_runs_are_reported),
        shared.test("a_restart_drops_no_request", rebalancing::a_restart_drops_no_request),
        shared.test(
            "rebalance_refills_a_drained_host",
            rebalancing::rebalance_refills_a_drained_host,
        ),
        shared.acceptance_test(
            "rebalance_refills_a_returned_host_by_itself",
            rebalancing::a_returned_host_gets_its_share_back,
        ),
        shared.acceptance_test(
            "scheduled_jobs_run_each_minute_despite_faults",
            scheduled_jobs::each_minute_starts_one_run_despite_faults,
        ),
    ]
}

/// Faults of daemons, hosts, networks, disks and engines.
#[expect(clippy::too_many_lines, reason = "a list of tests")]
fn fault_tests(shared: &SharedCluster) -> Vec<Trial> {
    vec![
        shared.test("fault_20_removed_by_hand", scheduling::fault_20_removed_by_hand),
        shared.test("fault_01_kill_9_leader", daemon_faults::fault_01_kill_9_leader),
        shared.test("fault_02_kill_9_follower", daemon_faults::fault_02_kill_9_follower),
        shared.test("a_killed_edge_is_restarted", daemon_faults::a_killed_edge_is_restarted),
        shared.test(
            "an_edge_serves_while_its_daemon_is_down",
            daemon_faults::an_edge_serves_while_its_daemon_is_down,
        ),
        shared.test("fault_17_upgrade_moves_nothing", daemon_faults::fault_17_upgrade),
        shared.test("fault_05_all_daemons_at_once", daemon_faults::fault_05_all_daemons_at_once),
        shared.test("fault_03_two_of_three_dead", daemon_faults::fault_03_two_of_three_dead),
        shared.test("fault_10_leader_frozen", daemon_faults::fault_10_leader_frozen),
        shared.test("attack_09_expired_certificate", access::attack_09_expired_certificate),
        shared.test(
            "a_short_disconnect_moves_no_replicas",
            host_faults::a_short_disconnect_moves_no_replicas,
        ),
        shared.test("fault_11_flapping_link", host_faults::fault_11_flapping_link),
        shared.test("fault_13_14_15_follower_host_cut", host_faults::fault_13_follower_host_cut),
        shared.test("fault_06_leader_host_cut", host_faults::fault_06_leader_host_cut),
        shared.test(
            "start_order_survives_the_loss_of_the_leader",
            ordering::start_order_survives_the_loss_of_the_leader,
        ),
        shared.test(
            "fault_31_a_rollout_survives_the_leader",
            rollouts::a_rollout_survives_the_leader,
        ),
        shared.test(
            "services_that_share_namespaces_move_together",
            ordering::services_that_share_namespaces_move_together,
        ),
        shared.test(
            "pre_start_runs_once_despite_a_leader_loss",
            hooks::pre_start_runs_once_despite_a_leader_loss,
        ),
        shared.test(
            "certificates_are_issued_despite_a_leader_loss",
            certificates::an_order_survives_the_leader,
        ),
        shared.test("fault_07_deaf_leader", host_faults::fault_07_deaf_leader),
        shared.test(
            "fault_08_broken_link_moves_nothing",
            host_faults::fault_08_broken_link_moves_nothing,
        ),
        shared.test("fault_13_power_loss", host_faults::fault_13_power_loss),
        shared.test("fault_26_slow_disk", host_faults::fault_26_slow_disk),
        shared.test("fault_25_a_failing_disk_moves_nothing", host_faults::fault_25_failing_disk),
        shared.test(
            "fault_14_volume_waits_for_its_home",
            volumes::fault_14_volume_waits_for_its_home,
        ),
        shared.test(
            "service_names_drop_the_replicas_of_a_lost_host",
            mesh::service_names_drop_the_replicas_of_a_lost_host,
        ),
        shared.test(
            "mesh_connections_survive_killed_daemons",
            mesh_transport::mesh_connections_survive_killed_daemons,
        ),
        shared.test(
            "mesh_connections_survive_a_changed_address",
            mesh_transport::mesh_connections_survive_a_changed_address,
        ),
        shared.test("nodes_report_a_changed_address", recovery::nodes_report_a_changed_address),
        shared.test(
            "the_mesh_works_again_after_a_disconnect",
            mesh_transport::the_mesh_works_again_after_a_disconnect,
        ),
        shared
            .test("deleted_firewall_rules_are_restored", mesh::deleted_firewall_rules_are_restored),
        shared.test("fault_18_engine_restarted", engine_faults::fault_18_engine_restarted),
        shared.test("fault_19_engine_hangs", engine_faults::fault_19_engine_hangs),
        shared.test(
            "a_node_can_be_removed_while_its_engine_is_down",
            engine_faults::a_node_can_be_removed_while_its_engine_is_down,
        ),
        shared.test("fault_29_quorum_is_guarded", joining::quorum_is_guarded),
        shared.test("fault_29_wiped_manager_is_replaced", joining::fault_29_wiped_manager),
        shared.test("fault_24_damaged_log_is_replaced", joining::fault_24_damaged_log),
        shared.test(
            "fault_05_all_hosts_power_cycled",
            daemon_faults::fault_05_all_hosts_power_cycled,
        ),
    ]
}
