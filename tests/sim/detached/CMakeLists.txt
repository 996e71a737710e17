# The simulation of a detached disk, see README.md.
blixard_library(detached_sim LINK blixard_replication blixard_state blixard_proto)  # includes main()
add_executable(blixard-detached-sim ${BLIXARD_EMPTY_SOURCE})
target_link_libraries(blixard-detached-sim PRIVATE blixard_detached_sim)
blixard_sim_test(detached_sim_smoke 60 300 blixard-detached-sim)

if(BLIXARD_ALL_TESTS AND BLIXARD_PROFILE STREQUAL release)
  blixard_with_injected_bugs(injected_detached_sim blixard_detached_sim)
  add_executable(blixard-detached-sim-mutants ${BLIXARD_EMPTY_SOURCE})
  target_link_libraries(blixard-detached-sim-mutants PRIVATE injected_detached_sim injected_cluster)
  foreach(name any_removal old_writer_stays nobody_looks drops_unchecked detached_any_generation detached_unstamped)
    blixard_add_test(detached_sim_mutants.${name} FULL
      COMMAND blixard-detached-sim-mutants --seeds 4000 --hunt --mutant ${name})
  endforeach()
endif()
