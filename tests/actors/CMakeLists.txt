# The actor shells under CAF's test coordinator: one thread, messages run when the test says so.
blixard_test(actors_test
  SOURCES cache_test.cpp door_test.cpp former_leader_test.cpp hosted_test.cpp node_state_test.cpp raft_snapshot_test.cpp raft_test.cpp router_test.cpp
    snapshot_worker_test.cpp vital_test.cpp vm_operations_test.cpp vm_test.cpp wal_test.cpp
  ALONE door_test.cpp
  LINK blixard_actors)
blixard_test(actors_audit_test SOURCES audit_test.cpp LINK blixard_actors)
blixard_test(actors_allocation_test SOURCES forward_allocation_test.cpp status_lock_test.cpp
  LINK blixard_actors blixard_bench_support)
