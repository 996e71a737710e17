add_executable(vm_test_helper fake_qemu.cpp helper_main.cpp)
target_link_libraries(vm_test_helper PRIVATE blixard_vm)

blixard_test(vm_test
  SOURCES disks_test.cpp firmware_test.cpp guest_figures_test.cpp host_test.cpp image_test.cpp last_run_test.cpp
    launch_test.cpp lifecycle_test.cpp parts_test.cpp qemu_offer_test.cpp qemu_test.cpp
    seed_test.cpp snapshot_test.cpp vm_clock_test.cpp
  LINK blixard_vm)

blixard_test(vm_move_test SOURCES move_test.cpp LINK blixard_vm)

blixard_test(vm_warm_start_test SOURCES warm_test.cpp LINK blixard_vm)

blixard_test(vm_uefi_test SOURCES uefi_test.cpp LINK blixard_vm)
blixard_test(vm_viewers_test SOURCES screen_test.cpp LINK blixard_vm)

blixard_test(vm_agent_test SOURCES agent_test.cpp health_test.cpp
  LINK blixard_vm nlohmann_json::nlohmann_json)

blixard_test(vm_guest_identity_test SOURCES guest_identity_test.cpp LINK blixard_vm nlohmann_json::nlohmann_json)

blixard_test(vm_supervisor_test SOURCES succession_test.cpp supervisor_test.cpp
  LINK blixard_vm TIMEOUT 300)
target_compile_definitions(vm_supervisor_test PRIVATE
  VM_TEST_HELPER="$<TARGET_FILE:vm_test_helper>")
add_dependencies(vm_supervisor_test vm_test_helper)

blixard_test(vm_run_state_test SOURCES run_state_test.cpp LINK blixard_vm TIMEOUT 300)
target_compile_definitions(vm_run_state_test PRIVATE
  VM_TEST_HELPER="$<TARGET_FILE:vm_test_helper>")
add_dependencies(vm_run_state_test vm_test_helper)

blixard_test(vm_windows_test SOURCES windows_test.cpp LINK blixard_vm)
