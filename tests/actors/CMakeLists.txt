# Tests of the actors. Most use CAF's test coordinator: a single thread, on which the test decides when messages run.
set(BLIXARD_TEST_UNIT_BYTES 70000)  # CAF's templates are slow to compile
# These two tests have a separate program, because it replaces operator new and counts mutex locks.
blixard_test(actors_allocation_test SOURCES forward_allocation_test.cpp status_lock_test.cpp
  LINK blixard_actors blixard_bench_support)
blixard_test(actors_test LINK blixard_actors)
