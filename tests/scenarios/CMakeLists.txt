# The transcripts (*.txt), replayed through the raftlab program, and random clusters driven through its JSON protocol.
blixard_test(scenario_test SOURCES scenario_test.cpp)
target_compile_definitions(scenario_test PRIVATE
  SCENARIO_DIR="${CMAKE_CURRENT_SOURCE_DIR}" RAFTLAB="$<TARGET_FILE:raftlab>")
add_dependencies(scenario_test raftlab)

blixard_library(lab_world HOT lab_world.cpp lab_oracle.cpp lab_disk.cpp SOURCES none LINK blixard_raftlab)
blixard_test(lab_world_test LINK blixard_lab_world blixard_raft)
