blixard_library(raft_test_cluster HOT cluster.cpp SOURCES none LINK blixard_raft)
# A separate program, because it replaces operator new.
blixard_test(raft_allocation_test SOURCES allocation_test.cpp LINK blixard_raft blixard_bench_support)
blixard_test(raft_test LINK blixard_raft blixard_raft_test_cluster)
