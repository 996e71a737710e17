blixard_test(state_test LINK blixard_state blixard_consensus blixard_replication)
# Runs the same tests at feature levels 1 and 2, as in a cluster with a member built from f3ebe34 or 343664e.
blixard_add_test(state_test_level_1 COMMAND state_test CASES ENVIRONMENT BLIXARD_TEST_LEVEL=1)
blixard_add_test(state_test_level_2 COMMAND state_test CASES FULL ENVIRONMENT BLIXARD_TEST_LEVEL=2)
blixard_subdirectories()
