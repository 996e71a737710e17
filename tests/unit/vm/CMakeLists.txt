add_executable(vm_test_helper fake_qemu.cpp helper_main.cpp)
target_link_libraries(vm_test_helper PRIVATE blixard_vm)
blixard_use_precompiled(vm_test_helper)

# A separate executable, because this test uses a fake QEMU and a process detects QEMU only once.
blixard_test(vm_run_state_test SOURCES run_state_test.cpp LINK blixard_vm)
blixard_test(vm_test SOURCES *_test.cpp LINK blixard_vm)
set_tests_properties(vm_test PROPERTIES COST 100)  # the longest unit test starts first
foreach(test vm_test vm_run_state_test)
  target_compile_definitions(${test} PRIVATE VM_TEST_HELPER="$<TARGET_FILE:vm_test_helper>")
  add_dependencies(${test} vm_test_helper)
endforeach()
