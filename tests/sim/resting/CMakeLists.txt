# The simulation of a disk that no VM has most of the time, see README.md.
set(resting_sources main.cpp vm.cpp world.cpp)
add_executable(blixard-resting-sim ${resting_sources})
target_link_libraries(blixard-resting-sim PRIVATE blixard_copies blixard_state blixard_proto)
blixard_with_schema(blixard-resting-sim)
set(resting_seeds 300)
if(BLIXARD_SANITIZE)
  set(resting_seeds 60)
endif()
add_test(NAME resting_sim_smoke COMMAND blixard-resting-sim --seeds ${resting_seeds} --quiet)
set_tests_properties(resting_sim_smoke PROPERTIES LABELS "sim" TIMEOUT 600)

# Planted bugs: with the sources of what is decided compiled once more.
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND NOT BLIXARD_SANITIZE)
  add_executable(blixard-resting-sim-mutants ${resting_sources}
    ${CMAKE_SOURCE_DIR}/runtime/state/loose_copies.cpp)
  target_link_libraries(blixard-resting-sim-mutants PRIVATE blixard_copies blixard_state blixard_proto)
  target_compile_definitions(blixard-resting-sim-mutants PRIVATE BLIXARD_PLANTED_BUGS)
  blixard_with_schema(blixard-resting-sim-mutants)
  foreach(name any_removal old_writer_stays nobody_looks resting_any_generation resting_unstamped)
    add_test(NAME resting_sim_mutants.${name}
      COMMAND blixard-resting-sim-mutants --seeds 4000 --hunt --mutant ${name})
    set_tests_properties(resting_sim_mutants.${name} PROPERTIES LABELS "sim" TIMEOUT 300)
  endforeach()
endif()
