# VMs on real nodes. qemu_vm_test drives the supervisor with real QEMU; the others start whole nodes.
blixard_test(qemu_vm_test SOURCES qemu_guard_test.cpp qemu_vm_test.cpp LINK blixard_vm
  LABELS integration TIMEOUT 1500)
target_compile_definitions(qemu_vm_test PRIVATE
  VM_TEST_HELPER="$<TARGET_FILE:vm_test_helper>"
  SCRIPTS_GUEST="${CMAKE_SOURCE_DIR}/scripts/guest")
add_dependencies(qemu_vm_test vm_test_helper)
set_tests_properties(qemu_vm_test PROPERTIES COST 100)

find_package(Python3 REQUIRED COMPONENTS Interpreter)
function(vm_node_test name timeout)
  add_test(NAME vm_${name} COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}.py)
  set_tests_properties(vm_${name} PROPERTIES LABELS integration TIMEOUT ${timeout} COST 50
    SKIP_REGULAR_EXPRESSION "nothing was tested"
    ENVIRONMENT "BLIXARD_BIN=$<TARGET_FILE:blixard>")
endfunction()
if(TARGET blixard)
  vm_node_test(change_test 600)
  vm_node_test(console_test 120)
  vm_node_test(disk_test 300)
  vm_node_test(copies_test 900)
  vm_node_test(keep_test 600)
  vm_node_test(plug_test 900)
  vm_node_test(loose_disk_test 900)
  vm_node_test(power_test 900)
  vm_node_test(away_test 600)
  vm_node_test(outage_test 600)
  vm_node_test(storm_test 900)
  vm_node_test(figures_test 600)
  vm_node_test(full_test 600)
  vm_node_test(first_boot_test 600)
  vm_node_test(guest_test 900)
  vm_node_test(history_test 300)
  vm_node_test(network_test 900)
  vm_node_test(restart_test 300)
  vm_node_test(rootless_test 900)
  vm_node_test(qemu_node_test 900)
  vm_node_test(soak_test 600)
  vm_node_test(takeover_test 600)
  set_tests_properties(vm_copies_test vm_plug_test vm_power_test PROPERTIES COST 250)
  # It waits for one emulated processor longer than all others take: it begins first.
  vm_node_test(cloud_init 2400)
  set_tests_properties(vm_cloud_init PROPERTIES COST 1000)
endif()
