# The simulation of disks with copies on several hosts, see README.md.
file(GLOB disks_sources RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS *.cpp)
list(REMOVE_ITEM disks_sources main.cpp)
if(BLIXARD_TOGETHER)
  blixard_together(disks_sources
    "cluster.cpp guard.cpp guard_moves.cpp guest.cpp host.cpp"
    "memory.cpp moves.cpp options.cpp trouble.cpp verify.cpp wire.cpp world.cpp")
endif()
add_library(blixard_disks_sim STATIC ${disks_sources})
target_link_libraries(blixard_disks_sim PUBLIC blixard_copies blixard_state blixard_proto)
blixard_with_schema(blixard_disks_sim)

# As tests/sim has it: one thread needs no usual heap, sanitizers watch it.
set(disks_heap)
set(disks_seeds 400)
if(BLIXARD_SANITIZE)
  set(disks_seeds 40)
else()
  set(disks_heap ${CMAKE_CURRENT_SOURCE_DIR}/../heap.cpp)
endif()

add_executable(blixard-disks-sim main.cpp ${disks_heap})
target_link_libraries(blixard-disks-sim PRIVATE blixard_disks_sim)

add_test(NAME disks_sim_smoke COMMAND blixard-disks-sim --seeds ${disks_seeds} --quiet)
math(EXPR verify_seeds "${disks_seeds} / 4")
add_test(NAME disks_sim_verify COMMAND blixard-disks-sim --verify --seeds ${verify_seeds} --quiet)
add_test(NAME disks_sim_moves COMMAND blixard-disks-sim --moves --seeds ${verify_seeds} --quiet)
set_tests_properties(disks_sim_smoke disks_sim_verify disks_sim_moves PROPERTIES LABELS "sim" TIMEOUT 600)

# Planted bugs: as tests/sim has them, with the sources of what is decided compiled once more.
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND NOT BLIXARD_SANITIZE)
  get_target_property(copies_sources blixard_copies SOURCES)
  list(TRANSFORM copies_sources PREPEND ${CMAKE_SOURCE_DIR}/runtime/copies/ REGEX "^[^/]")
  add_executable(blixard-disks-sim-mutants main.cpp ${disks_heap} ${disks_sources}
    ${copies_sources} ${CMAKE_SOURCE_DIR}/runtime/state/copies.cpp
    ${CMAKE_SOURCE_DIR}/runtime/state/hand_over.cpp)
  target_link_libraries(blixard-disks-sim-mutants PRIVATE blixard_messages blixard_proto)
  target_compile_definitions(blixard-disks-sim-mutants PRIVATE BLIXARD_PLANTED_BUGS)
  blixard_with_schema(blixard-disks-sim-mutants)

  # Each must be found in 4,000 seeds (README.md has how many it took).
  set(of_moves handed_over_early handed_over_open closed_while_it_may_run handed_to_old_copy
    handed_over_late source_goes_on_early source_of_another_stay source_keeps_locks goes_on_unopened
    any_memory_goes_on started_while_moving)
  foreach(name ${of_moves}
      copy_is_original begins_undecided any_opener old_file_starts started_early open_keeps_copies
      old_writer_starts lost_is_out wished_is_decided in_sync_wish_is_void unsynced_forgotten
      unanswered_forgotten word_believed compare_skipped no_standstill remembered_too_late
      killed_is_closed old_writer_stays rewrite_undecided silence_ignored lease_outlived
      started_anywhere not_stamped standstill_while_held never_slower any_generation
      first_is_newest stamps_compete late_without_end late_is_closed compared_in_cache
      place_keeps_generation rests_while_it_runs back_after_use
      verified_while_it_runs verify_repairs)
    set(more)
    if(name MATCHES ^verif)
      set(more --verify)
    endif()
    if(name IN_LIST of_moves)
      set(more --moves)
    endif()
    if(name STREQUAL place_keeps_generation)  # few copies are taken away and come back where all else happens, too
      set(more --faults 60 --without refitted --without cluster_lost --without put_back --without moved)
    endif()
    if(name STREQUAL back_after_use)  # few VMs stay frozen for so long where hosts also die
      foreach(fault daemon_killed host_killed power_lost put_back disk_error slow_disk guest_killed replaced refitted
          cluster_lost)
        list(APPEND more --without ${fault})
      endforeach()
    endif()
    add_test(NAME disks_sim_mutants.${name}
      COMMAND blixard-disks-sim-mutants --seeds 4000 --hunt --mutant ${name} ${more})
    set_tests_properties(disks_sim_mutants.${name} PROPERTIES LABELS "sim" TIMEOUT 300)
  endforeach()
endif()
