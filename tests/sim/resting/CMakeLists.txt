# The simulation of a disk that no VM has most of the time, see README.md.
blixard_library(resting_sim LINK blixard_copies blixard_state blixard_proto)  # with main()
add_executable(blixard-resting-sim ${BLIXARD_EMPTY_SOURCE})
target_link_libraries(blixard-resting-sim PRIVATE blixard_resting_sim)
blixard_sim_test(resting_sim_smoke 60 300 blixard-resting-sim)

if(BLIXARD_PROFILE STREQUAL release)
  blixard_with_planted_bugs(planted_resting_sim blixard_resting_sim)
  add_executable(blixard-resting-sim-mutants ${BLIXARD_EMPTY_SOURCE})
  target_link_libraries(blixard-resting-sim-mutants PRIVATE planted_resting_sim planted_cluster)
  foreach(name any_removal old_writer_stays nobody_looks resting_any_generation resting_unstamped)
    blixard_add_test(resting_sim_mutants.${name} FULL
      COMMAND blixard-resting-sim-mutants --seeds 4000 --hunt --mutant ${name})
  endforeach()
endif()
