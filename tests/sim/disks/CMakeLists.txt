# The simulation of replicated disks, see README.md.
blixard_library(disks_sim LINK blixard_replication blixard_state blixard_proto)  # includes main()
add_executable(blixard-disks-sim ${BLIXARD_EMPTY_SOURCE} ${sim_heap})
target_link_libraries(blixard-disks-sim PRIVATE blixard_disks_sim)
blixard_link_hot_first(blixard-disks-sim blixard_replication blixard_messages blixard_proto)

blixard_sim_test(disks_sim_smoke 20 400 blixard-disks-sim)
blixard_sim_test(disks_sim_verify 5 100 blixard-disks-sim --verify)
blixard_sim_test(disks_sim_moves 5 100 blixard-disks-sim --moves)
blixard_sim_test(disks_sim_marks 5 200 blixard-disks-sim --marks)
blixard_sim_test(disks_sim_all 5 100 blixard-disks-sim --marks --moves --verify)
blixard_sim_test(disks_sim_drives 10 200 blixard-disks-sim --drives)
blixard_sim_test(disks_sim_drives_moves 5 100 blixard-disks-sim --drives --moves)

if(BLIXARD_ALL_TESTS AND BLIXARD_PROFILE STREQUAL release)
  blixard_with_injected_bugs(injected_disks_sim blixard_disks_sim)
  add_executable(blixard-disks-sim-mutants ${BLIXARD_EMPTY_SOURCE} ${sim_heap})
  target_link_libraries(blixard-disks-sim-mutants PRIVATE injected_disks_sim injected_cluster)

  # Each bug must be found within 4,000 seeds. README.md lists how many seeds each one needed.
  set(migration_bugs handed_over_early handed_over_open closed_while_it_may_run handed_to_old_replica
    handed_over_late source_resumes_early source_of_another_stay source_keeps_locks resumes_unopened
    any_memory_resumes started_while_moving pauses_despite_limit last_pass_unbounded drain_gives_up
    gives_up_unthrottled)
  set(change_map_bugs written_before_intent intents_cleared_early intents_ignored marked_out_of_date
    mark_before_sync mark_passes_writes one_sided_changes)
  set(drive_bugs shortened_starts fails_over_while_late never_fails_over
    repairs_from_stale repairs_while_it_runs differences_forgotten pool_ignored failing_is_kept
    checksums_outlive_writes diskless_undecided basis_on_dead_drive)
  foreach(name ${migration_bugs} ${change_map_bugs} ${drive_bugs}
      copy_is_original begins_undecided any_opener old_file_starts started_early open_keeps_replicas
      old_writer_starts lost_is_out proposed_is_decided in_sync_proposal_is_void unsynced_forgotten
      unanswered_forgotten claim_believed compare_skipped no_pause remembered_too_late
      killed_is_closed old_writer_stays rewrite_undecided silence_ignored lease_outlived
      not_stamped pause_while_held never_slower any_generation
      flush_covers_later_writes flush_shared_too_early flush_passes_writes
      write_overtakes_copy copy_overtakes_write forwarded_is_synced
      first_is_newest stamps_compete late_without_end late_is_closed compared_in_cache
      place_keeps_generation rests_while_it_runs back_after_use
      verified_while_it_runs verify_repairs)
    set(more)
    if(name MATCHES ^verif)
      set(more --verify)
    endif()
    if(name IN_LIST migration_bugs)
      set(more --moves)
    endif()
    if(name IN_LIST change_map_bugs)
      set(more --marks)
    endif()
    if(name IN_LIST drive_bugs)
      set(more --drives --moves)
    endif()
    # These three are rare among all faults.
    set(fails_over_while_late drive_dies slow_disk sync_fails)
    set(repairs_while_it_runs bad_block verified)
    set(checksums_outlive_writes write_lost verified)
    if(DEFINED ${name})
      set(others daemon_killed host_killed power_lost suspended cut_off put_back disk_error slow_disk guest_killed moved
        replaced refitted cluster_lost verified rotted lags drive_dies drive_hangs drive_full sync_fails bad_block
        write_lost truncated)
      list(REMOVE_ITEM others ${${name}})
      list(JOIN others ";--without;" others)
      set(more --drives --without ${others})
    endif()
    # These two need many resynchronisations by one guard.
    set(others host_killed suspended cut_off put_back guest_killed moved replaced refitted cluster_lost)
    list(JOIN others ";--without;" others)
    if(name STREQUAL copy_overtakes_write)
      set(more --faults 100 --without ${others} --without power_lost)
    elseif(name STREQUAL forwarded_is_synced)
      set(more --faults 60 --without ${others} --without disk_error)
    endif()
    # needs a replica that is removed and added again, which is rare among all faults
    if(name STREQUAL place_keeps_generation)
      set(more --faults 60 --without refitted --without cluster_lost --without put_back --without moved)
    endif()
    if(name STREQUAL back_after_use)  # needs a VM that stays frozen for long, which is rare if hosts also die
      foreach(fault daemon_killed host_killed power_lost put_back disk_error slow_disk guest_killed replaced refitted
          cluster_lost)
        list(APPEND more --without ${fault})
      endforeach()
    endif()
    blixard_add_test(disks_sim_mutants.${name} FULL
      COMMAND blixard-disks-sim-mutants --seeds 4000 --hunt --mutant ${name} ${more})
  endforeach()
endif()
