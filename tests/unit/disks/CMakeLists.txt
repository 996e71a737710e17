add_executable(disks_test_node node_main.cpp)
target_link_libraries(disks_test_node PRIVATE blixard_disks)
# It replaces operator new.
blixard_test(disks_steady_test SOURCES steady_test.cpp LINK blixard_disks blixard_state blixard_bench_support)
blixard_test(disks_test SOURCES *_test.cpp LINK blixard_disks blixard_state)
foreach(test disks_test disks_steady_test)
  target_compile_definitions(${test} PRIVATE DISKS_TEST_NODE="$<TARGET_FILE:disks_test_node>")
  add_dependencies(${test} disks_test_node)
endforeach()
