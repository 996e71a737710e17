add_executable(guard_test_helper helper_main.cpp)
target_link_libraries(guard_test_helper PRIVATE blixard_guard)

blixard_test(guard_test
  SOURCES cgroup_test.cpp console_test.cpp ending_test.cpp freeze_test.cpp guard_test.cpp lease_test.cpp qmp_test.cpp
    memory_file_test.cpp record_test.cpp
  LINK blixard_guard TIMEOUT 300)
target_compile_definitions(guard_test PRIVATE VM_TEST_HELPER="$<TARGET_FILE:guard_test_helper>")
add_dependencies(guard_test guard_test_helper)

blixard_test(guard_move_test SOURCES move_test.cpp LINK blixard_guard nlohmann_json::nlohmann_json)

blixard_test(guard_tpm_test SOURCES tpm_test.cpp LINK blixard_guard)
