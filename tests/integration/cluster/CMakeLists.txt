# Clusters of real processes. Those that were seen to need two thirds of a processor and more count as
# two; they begin first, so that the many that mostly wait run beside them.
find_package(Python3 REQUIRED COMPONENTS Interpreter)
function(cluster_test name timeout processors)
  add_test(NAME cluster_${name}
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}.py)
  math(EXPR cost "100 * ${processors}")
  set_tests_properties(cluster_${name} PROPERTIES LABELS integration TIMEOUT ${timeout}
    PROCESSORS ${processors} COST ${cost} ENVIRONMENT
    "BLIXARD_BIN=$<TARGET_FILE:blixard>;BLIXARD_FAILING_DISK=$<TARGET_FILE:blixard_failing_disk>")
endfunction()
if(TARGET blixard)
  cluster_test(consensus_test 600 2)
  cluster_test(membership_test 600 1)
  cluster_test(snapshot_test 600 1)
  cluster_test(vm_test 600 1)
  cluster_test(client_test 600 1)
  cluster_test(fault_test 600 2)
  cluster_test(wal_test 300 1)
  cluster_test(frames_test 300 2)
  cluster_test(repair_test 600 2)
  cluster_test(copies_test 600 1)
  cluster_test(address_test 600 1)
  cluster_test(recover_test 600 1)
  cluster_test(backup_test 600 1)
  cluster_test(kill_test 300 2)
  cluster_test(disk_test 600 2)
  cluster_test(rights_test 600 1)
  cluster_test(hotpath_test 300 1)
  cluster_test(tls_test 600 2)
  cluster_test(keys_test 600 1)
  # The longest begin before the others: else the machine waits for one of them in the end.
  set_tests_properties(cluster_membership_test cluster_snapshot_test PROPERTIES COST 250)
endif()
