# Integration tests with real processes, guests and hosts. Each Python test is named DIRECTORY/FILE.

# Tests preload this library into a node to make its disk fail.
add_library(blixard_failing_disk MODULE lib/failing_disk.cpp)
target_link_libraries(blixard_failing_disk PRIVATE ${CMAKE_DL_LIBS})
add_dependencies(blixard_failing_disk blixard blixard_texts)  # `tests/integration/all` builds what the tests run

# Drives the supervisor with real QEMU.
blixard_test(qemu_vm_test SOURCES vm/*.cpp LINK blixard_vm FULL)
target_compile_definitions(qemu_vm_test PRIVATE
  VM_TEST_HELPER="$<TARGET_FILE:vm_test_helper>" SCRIPTS_GUEST="${CMAKE_SOURCE_DIR}/scripts/guest")
add_dependencies(qemu_vm_test vm_test_helper)
set_tests_properties(qemu_vm_test PROPERTIES TIMEOUT 1500 COST 100)

set(environment BLIXARD_BIN=$<TARGET_FILE:blixard> BLIXARD_FAILING_DISK=$<TARGET_FILE:blixard_failing_disk>)
# These have only long cases, and shorter tests cover their features.
set(full api/fuzz_test api/operations_test page/add_host_test page/backups_test page/identity_test
  page/targets_test
  cluster/kill_test disks/sqlite_test disks/storm_test host/kernel_test host/kvm_test host/maintenance_test
  package/distribution_test package/first_vm_test package/month_test page/operations_test stores/released_test
  stores/site_test stores/suspect_test vm/away_test vm/cloud_init_test vm/identity_test vm/lan_test vm/service_test
  vm/soak_test vm/takeover_test vm/warm_cluster_test host/bond_test stores/replace_test images/real_guest_test
  terraform/keys_test stores/standby_sqlite_test compat/hardware_test compat/processors_test
  walk/tasks_test host/zfs_test page/failures_test api/roles_test)
blixard_claim(files */*_test.py)
foreach(file IN LISTS files)
  string(REGEX MATCH "([^/]+)/[^/]+_test.py$" name "${file}")
  set(directory integration/${CMAKE_MATCH_1})
  cmake_path(REMOVE_EXTENSION name)
  set(tier)
  if(name IN_LIST full)
    set(tier FULL)
  endif()
  blixard_add_test(${name} COMMAND ${Python3_EXECUTABLE} ${file} CASES ${tier} FOLDER ${directory}
    TIMEOUT 1800 ENVIRONMENT ${environment})
  set_tests_properties(${name} PROPERTIES COST 50)
endforeach()

if(BLIXARD_PROFILE STREQUAL release)  # the release profile has no fault points
  set_tests_properties(faults/fault_points_test PROPERTIES DISABLED ON)
else()
  set_tests_properties(faults/release_test PROPERTIES DISABLED ON)
endif()
# These run build scripts, and only one build may use a build directory at a time.
set_tests_properties(readme/demo_test readme/readme_test package/package_test package/distribution_test host/kvm_test
  host/maintenance_test package/first_vm_test package/month_test host/zfs_test PROPERTIES RESOURCE_LOCK build_folder)
set_tests_properties(host/bond_test host/kernel_test host/kvm_test host/maintenance_test package/month_test
  host/zfs_test images/real_guest_test PROPERTIES TIMEOUT 14400 COST 2000)
set_tests_properties(cluster/links_test package/first_vm_test stores/incremental_test vm/lan_test terraform/keys_test
  stores/standby_sqlite_test PROPERTIES TIMEOUT 3600)
# Start the longest tests first, so that the run does not end by waiting for one of them.
set_tests_properties(vm/cloud_init_test vm/guest_test vm/lan_test package/package_test PROPERTIES COST 1000)
set_tests_properties(page/page_test page/screens_test readme/readme_test vm/firmware_test vm/nat_test vm/network_test
  terraform/provider_test vm/maintain_test vm/power_test vm/selftest_test vm/stats_test walk/restore_test walk/walk_test
  PROPERTIES COST 100)
