add_executable(vm_test_helper fake_qemu.cpp helper_main.cpp)
target_link_libraries(vm_test_helper PRIVATE blixard_vm)
blixard_use_precompiled(vm_test_helper)

blixard_test(vm_test SOURCES *_test.cpp LINK blixard_vm)
target_compile_definitions(vm_test PRIVATE VM_TEST_HELPER="$<TARGET_FILE:vm_test_helper>")
add_dependencies(vm_test vm_test_helper)
