# The deterministic simulation of whole nodes, see README.md.
set(BLIXARD_HOT_UNIT_BYTES 260000)
blixard_claim(sim_main main.cpp)
# The simulator is single-threaded, and the standard allocator would spend half of its time on thread safety. Sanitizer
# builds keep the standard allocator, because the sanitizers instrument it.
blixard_claim(sim_heap heap.cpp)
if(BLIXARD_SANITIZE)
  set(sim_heap)
endif()
set(simulated blixard_consensus blixard_peers blixard_raft blixard_storage blixard_state)
blixard_library(sim LINK ${simulated} blixard_routing blixard_local_tasks blixard_proto)
add_executable(blixard-sim ${sim_main} ${sim_heap})
target_link_libraries(blixard-sim PRIVATE blixard_sim)
blixard_use_precompiled(blixard-sim)
blixard_link_hot_first(blixard-sim ${simulated} blixard_messages blixard_proto)

# blixard_sim_test(NAME QUICK ALL command...): adds the test NAME, which runs the command with QUICK seeds, and the
# full-tier test NAME_long, which runs it with ALL seeds. The sanitizers are up to 50 times slower, and run only NAME.
function(blixard_sim_test name quick all)
  blixard_add_test(${name} COMMAND ${ARGN} --seeds ${quick} --quiet)
  if(NOT BLIXARD_SANITIZE)
    blixard_add_test(${name}_long COMMAND ${ARGN} --seeds ${all} --quiet FULL)
  endif()
endfunction()
blixard_sim_test(sim_smoke 40 200 blixard-sim --ops 500)
set(clock_faults --fault wrong_clock=0.02 --fault jobs=0.03 --fault policies=0.25 --fault rights=0 --fault tasks=0)
blixard_sim_test(sim_clocks 8 2000 blixard-sim ${clock_faults})
blixard_sim_test(sim_lasting 10 100 blixard-sim --lasting)
# Each check of these runs must find a bug in the driver. NAME:SEED:CHECK gives the first seed to try.
foreach(bug "election_ignores_syncs:40:leadership settles" "lease_waits_for_drive:1:VMs keep running"
    "hung_node_keeps_lease:1:VMs fail over" "slow_drive_unreported:1:faults are named"
    "idle_drive_unprobed:1:no sound part is blamed" "drop_not_delayed:1:no sound replica is dropped"
    "stranded_node_is_silent:1:VMs keep running" "paths_unreported:1:faults are named")
  string(REPLACE ":" ";" bug "${bug}")
  list(POP_FRONT bug name seed check)
  blixard_add_test(sim_lasting.${name} FULL
    COMMAND blixard-sim --lasting --seed ${seed} --seeds 200 --hunt --mutant ${name})
  if(TEST sim_lasting.${name})
    set_tests_properties(sim_lasting.${name} PROPERTIES PASS_REGULAR_EXPRESSION "${check}")
  endif()
endforeach()
# Checks that a seed gives the same history in every process.
blixard_add_test(sim_same_hash COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/same-history 4
  $<TARGET_FILE:blixard-sim> $<TARGET_FILE:blixard-sim>)

# blixard_with_injected_bugs(NAME library...): compiles the sources of the libraries a second time, as an object library
# in which the bugs of runtime/base/faults/injected_bugs.hpp can be switched on.
function(blixard_with_injected_bugs name)
  add_library(${name} OBJECT)
  foreach(library IN LISTS ARGN)
    get_property(sources TARGET ${library} PROPERTY SOURCES)
    get_property(links TARGET ${library} PROPERTY LINK_LIBRARIES)
    list(REMOVE_ITEM links ${simulated} blixard_replication)
    target_sources(${name} PRIVATE ${sources})
    target_link_libraries(${name} PUBLIC ${links})
  endforeach()
  target_compile_definitions(${name} PUBLIC BLIXARD_INJECTED_BUGS)
  blixard_use_precompiled(${name})
endfunction()

if(BLIXARD_ALL_TESTS AND BLIXARD_PROFILE STREQUAL release)
  foreach(first RANGE 1001 5000 1000)
    blixard_add_test(sim_seeds_from_${first} COMMAND blixard-sim --seed ${first} --seeds 1000 --ops 500 --quiet FULL)
  endforeach()
  blixard_add_test(sim_seeds_from_201 COMMAND blixard-sim --seed 201 --seeds 800 --ops 500 --quiet FULL)
  blixard_add_test(sim_lasting_2000 COMMAND blixard-sim --lasting --seeds 2000 --quiet FULL TIMEOUT 1800)
  # A voter and many learners need a snapshot at the same time.
  blixard_add_test(sim_30_nodes COMMAND blixard-sim --seed 5 --nodes 30 --ops 500 --quiet FULL)
  blixard_add_test(sim_1000_nodes FULL COMMAND blixard-sim --seed 4 --nodes 1000 --ops 200
    --fault all=0 --fault loss=0.001 --fault crash=0.05 --fault transfer=0.05)

  blixard_with_injected_bugs(injected_cluster ${simulated} blixard_replication)
  blixard_with_injected_bugs(injected_sim blixard_sim)
  add_executable(blixard-sim-mutants ${sim_main} ${sim_heap})
  target_link_libraries(blixard-sim-mutants PRIVATE injected_sim injected_cluster)

  blixard_add_test(sim_mutants.forecast_ignores_paths FULL
    COMMAND blixard-sim-mutants --lasting --seeds 200 --hunt --mutant forecast_ignores_paths)

  set(recovery_bugs unknown_peers_accepted new_cluster_keeps_id former_leases_forgotten
    unknown_leases_forgotten vm_numbers_again numbers_by_state witness_beside_one
    recovers_committed_only end_unheard events_not_in_backup)
  set(access_bugs revoked_token_counts empty_row_is_anybody permissions_of_last_caller
    checked_before_repeat who_in_fingerprint repeat_by_any_name caller_not_in_snapshot token_used_twice
    token_never_expires claim_gives_new_id id_given_again own_commands_unsigned
    event_for_repeat page_ends_in_entry)
  set(policy_bugs two_runs_of_a_vm old_attempt_counts run_outlives_its_node date_due_twice
    lost_run_is_done cover_outlives_label backup_of_old_replica)
  set(memory_bugs memory_used_twice discard_keeps_memory)
  set(job_bugs old_limit_counts)
  set(clock_bugs expires_by_calendar stamped_by_proposer leader_trusts_its_clock schedule_never_rewinds
    hands_over_to_any_clock)
  # Each bug must be found within 6,000 seeds. The rarest needs about 2,000 (see README.md), but any change to the
  # messages between nodes redistributes the faults. A seed runs 200 operations; NAME:OPS sets another number. Bugs that
  # only show in a rare situation get --fault options that make the situation common.
  foreach(bug
      vote_request_not_gated vote_not_gated two_votes_per_term election_restriction term_not_persisted
      damaged_node_votes campaign_guard vote_by_one_side old_term_committed commit_by_one_side own_log_not_gated
      heartbeat_commit stale_append_truncates persist_aba change_while_pending read_without_quorum read_before_commit
      read_by_old_answers lease_without_drift lease_after_transfer vote_not_synced snapshot_without_dir_sync
      refused_segment_forgotten:1000 sessions_lost applied_twice leases_forgotten long_lease_forgotten
      lowered_lease_forgotten condemned_gets_lease other_disk_takes_over lease_despite_unknown_vms
      stay_keeps_its_number:1000 chunk_of_another:500 chunk_behind_a_gap incoming_unchecked leader_unknown
      repair_forgotten repair_by_old_append copy_is_original majority_of_copies witness_has_data witness_leads
      gate_ignored ack_before_sync ack_newest_sequence hard_state_not_written restart_forgets_vote restart_loses_tail
      ack_before_commit fail_when_unknown retry_without_session skip_after_install reorder_applied lease_without_margin
      read_misses_answered_puts
      lease_without_quorum everybody_votes removal_reported_by_one lease_from_arrival empty_disk_votes removed_id_is_new
      disk_binds_nobody lost_disk_comes_back moved_peer_unheard absent_know_all task_begun_twice image_without_task
      drain_ends_early drain_without_bound drain_asks_once placed_by_id capacity_given_twice trash_keeps_nothing
      trash_outlives_files gone_too_early
      ${recovery_bugs} ${access_bugs} ${policy_bugs} ${memory_bugs} ${job_bugs} ${clock_bugs})
    string(REGEX MATCH "^([a-z_]+)(:([0-9]+))?$" all ${bug})
    set(name ${CMAKE_MATCH_1})
    set(ops 200)
    if(CMAKE_MATCH_3)
      set(ops ${CMAKE_MATCH_3})
    endif()
    set(more)
    if(name STREQUAL refused_segment_forgotten)
      set(more --fault disk_full=0.2)  # full disks
    elseif(name STREQUAL majority_of_copies)
      set(more --fault all_copies=0.01)  # all disks restored from copies
    elseif(name IN_LIST recovery_bugs)
      set(more --fault recover=0.01 --fault restore=0.01)  # permanent loss of a majority
    elseif(name IN_LIST access_bugs)
      set(more --fault rights=0.9)  # users, roles and tokens
    elseif(name STREQUAL task_begun_twice OR name STREQUAL image_without_task OR name MATCHES "^drain_")
      set(more --fault tasks=0.5)  # tasks and drains
    elseif(name IN_LIST policy_bugs)
      set(more --fault policies=0.25 --fault tasks=0 --fault rights=0)  # backup policies
    elseif(name IN_LIST memory_bugs)
      set(more --fault suspends=0.4)  # suspended VMs
    elseif(name IN_LIST job_bugs)
      set(more --fault jobs=0.1)  # jobs
    elseif(name IN_LIST clock_bugs)
      set(more ${clock_faults})
    elseif(name STREQUAL gone_too_early)
      set(more --fault hardware=0.3)  # host devices
    elseif(name STREQUAL vote_by_one_side)
      set(more --fault membership=0.06 --fault split_change=0.9)  # partitions during joint consensus
    elseif(name STREQUAL absent_know_all)
      set(more --fault update=0.08)  # clusters that start on an older version
    elseif(name STREQUAL lowered_lease_forgotten)
      set(more --fault failover=0.03)  # changes of the lease duration
    elseif(name STREQUAL stay_keeps_its_number)
      # A VM is placed on a node just as that node returns. No power failures, so that frozen VMs survive.
      set(more --fault returned_to=0.9 --fault partition=0.03 --fault crash=0 --fault power_cut=0 --fault power_call=0
        --fault membership=0 --fault short_reign=0 --fault witnesses=0)
    elseif(name STREQUAL lease_without_drift)
      set(more --fault lease_reads=1 --fault drift=1)  # lease reads with drifting clocks
    elseif(name STREQUAL lease_from_arrival)
      set(more --fault delay=0.1)
    endif()
    blixard_add_test(sim_mutants.${name} FULL
      COMMAND blixard-sim-mutants --seed 1 --seeds 6000 --ops ${ops} --hunt --mutant ${name} ${more})
  endforeach()

  # Checks that the product's libraries contain no bug injection code.
  blixard_add_test(sim_mutants.none_in_the_product FULL COMMAND bash -c
    "! nm -C $<TARGET_FILE:blixard_consensus> $<TARGET_FILE:blixard_raft> $<TARGET_FILE:blixard_storage> $<TARGET_FILE:blixard_state> \
       $<TARGET_FILE:blixard_peers> \
       | grep -E 'active_[a-z_]*bug|blixard::inject' && nm -C $<TARGET_FILE:blixard-sim-mutants> | grep -q active_bug")
endif()

blixard_subdirectories()
