add_executable(guard_test_helper helper_main.cpp)
target_link_libraries(guard_test_helper PRIVATE blixard_guard)

blixard_test(guard_test SOURCES *_test.cpp LINK blixard_guard)
target_compile_definitions(guard_test PRIVATE VM_TEST_HELPER="$<TARGET_FILE:guard_test_helper>")
add_dependencies(guard_test guard_test_helper)
