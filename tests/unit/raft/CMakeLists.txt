add_library(blixard_raft_test_cluster STATIC cluster.cpp)
target_link_libraries(blixard_raft_test_cluster PUBLIC blixard_raft)

blixard_test(raft_parts_test SOURCES codec_test.cpp confchange_test.cpp log_test.cpp quorum_test.cpp
  chunks_test.cpp log_size_test.cpp
  ALONE quorum_test.cpp
  LINK blixard_raft blixard_proto LABELS unit)
blixard_test(raft_core_test SOURCES copies_test.cpp election_test.cpp membership_test.cpp
  random_test.cpp read_test.cpp repair_test.cpp replication_test.cpp window_test.cpp witness_test.cpp
  ALONE replication_test.cpp LINK blixard_raft_test_cluster LABELS unit)
if(BLIXARD_SANITIZE)  # these step through many seconds by the microsecond; other tests of the window run the same code
  set_tests_properties(raft_core_test PROPERTIES
    ENVIRONMENT "GTEST_FILTER=-window.does_not_*:window.learns_*:window.of_large_*")
endif()
blixard_test(raft_allocation_test SOURCES allocation_test.cpp
  LINK blixard_raft blixard_bench_support LABELS unit)
