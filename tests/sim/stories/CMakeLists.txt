# The exhaustive check of repair and rescue, see README.md.
blixard_library(stories LINK blixard_cli blixard_consensus blixard_replication blixard_state blixard_proto)  # has main()
add_executable(blixard-stories ${BLIXARD_EMPTY_SOURCE})
target_link_libraries(blixard-stories PRIVATE blixard_stories)

blixard_add_test(stories_of_one_event COMMAND blixard-stories --events 1)
blixard_add_test(stories_smoke COMMAND blixard-stories --events 6 --seeds 200)
blixard_add_test(stories_of_live_moves COMMAND blixard-stories --moves 1 --events 0)
blixard_add_test(stories_of_moves_in_place COMMAND blixard-stories --moves 2 --events 0)
string(JOIN ", " absent_replica "2x3 stopped verified" "n2 gets a new drive a" "n1 is away"
  "disk set data --size 4194304" "vm set v --replicas 1" "rot on n3")
blixard_add_test(stories_absent_replica COMMAND blixard-stories --replay ${absent_replica})
blixard_add_test(stories_returning_replica COMMAND blixard-stories
  --replay "1x2 running, step 0 of a live move, n2 is away, a bad sector on n1")
blixard_add_test(stories_returning_replica_of_two_disks COMMAND blixard-stories
  --replay "2x2 running, step 0 of a live move, n3 is away, a bad sector on n1")
blixard_add_test(stories_write_voids_waiting_repair COMMAND blixard-stories
  --replay "1x3 running verified, rot on n4, rot on n2, n1 is away, the guest writes what the rot has left")
blixard_add_test(stories_rot_after_a_majority COMMAND blixard-stories
  --replay "1x3 running, rot on n2, disk verify v, rot on n1, disk verify v --repair")

if(BLIXARD_ALL_TESTS AND BLIXARD_PROFILE STREQUAL release)
  foreach(replicas 1 2 3)
    blixard_add_test(stories_with_${replicas}_replicas COMMAND blixard-stories --replicas ${replicas} FULL TIMEOUT 3600)
    blixard_add_test(stories_of_live_moves_with_${replicas}_replicas FULL TIMEOUT 3600
      COMMAND blixard-stories --moves 1 --events 2 --replicas ${replicas})
  endforeach()
  blixard_add_test(stories_of_moves_in_place_with_faults COMMAND blixard-stories --moves 2 --events 2 FULL TIMEOUT 3600)
  blixard_add_test(stories_by_seed COMMAND blixard-stories --events 8 --seeds 5000 FULL)
  blixard_with_injected_bugs(injected_stories blixard_stories)
  add_executable(blixard-stories-mutants ${BLIXARD_EMPTY_SOURCE})
  target_link_libraries(blixard-stories-mutants PRIVATE injected_stories injected_cluster)
  foreach(name spoils_before_reading copies_unchecked doubts_not_saved majority_ignored
      related_replicas_vote dropped_unread healthy_disks_reset lost_drive_ignored deleted_before_rollback)
    blixard_add_test(stories_mutants.${name} COMMAND blixard-stories-mutants --mutant ${name} FULL TIMEOUT 3600)
  endforeach()
  blixard_add_test(stories_mutants.dropped_unread_in_place FULL TIMEOUT 3600
    COMMAND blixard-stories-mutants --mutant dropped_unread --moves 2 --events 1)
  string(JOIN ", " longer_story "1x2 running" "n2 is away" "the guest overwrites the block" "n1 is away" "n2 returns"
    "vm start v --accept-loss" "n1 returns" "vm migrate v --cold --to n1")
  blixard_add_test(stories_kept_copy COMMAND blixard-stories --replay ${longer_story} FULL)
  blixard_add_test(stories_mutants.kept_copy_overwritten FULL
    COMMAND blixard-stories-mutants --mutant kept_copy_overwritten --replay ${longer_story})
  # A verdict lasts only if no good version was within reach. The write then voids the checksum.
  string(JOIN ", " verdict_story "1x3 stopped verified" "rot on n1" "rot on n4" "n2 is away during the next event"
    "disk verify v" "vm start v" "the guest writes a part of the block" "disk verify v" "vm migrate v --cold --to n1")
  blixard_add_test(stories_verdict_outlasts_checksum COMMAND blixard-stories --replay ${verdict_story} FULL)
  blixard_add_test(stories_mutants.verdict_ignored FULL
    COMMAND blixard-stories-mutants --mutant verdict_ignored --replay ${verdict_story})
endif()
