# Transcripts (*.txt) replayed through the raftlab program, and random clusters over its JSON.
blixard_test(scenario_test SOURCES scenario_test.cpp LINK nlohmann_json::nlohmann_json
  LABELS scenarios)
target_compile_definitions(scenario_test PRIVATE
  SCENARIO_DIR="${CMAKE_CURRENT_SOURCE_DIR}" RAFTLAB="$<TARGET_FILE:raftlab>")
add_dependencies(scenario_test raftlab)
# By itself: what runs long is optimized, with sanitizers, too.
add_library(blixard_lab_world STATIC lab_world.cpp lab_oracle.cpp lab_disk.cpp)
target_link_libraries(blixard_lab_world PUBLIC blixard_raftlab)
blixard_test(lab_world_test SOURCES lab_world_test.cpp
  LINK blixard_lab_world LABELS scenarios TIMEOUT 300)
if(BLIXARD_SANITIZE)  # each history takes ten times as long, and runs through the same code
  set_tests_properties(lab_world_test PROPERTIES ENVIRONMENT LAB_SEEDS=1:10)
endif()
