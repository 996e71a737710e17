# The actor shells under CAF's test coordinator: one thread, messages run when the test says so.
set(BLIXARD_TEST_UNIT_BYTES 70000)  # CAF's templates are slow to compile
# The first program replaces operator new and counts locks.
blixard_test(actors_allocation_test SOURCES forward_allocation_test.cpp status_lock_test.cpp
  LINK blixard_actors blixard_bench_support)
blixard_test(actors_test LINK blixard_actors)
