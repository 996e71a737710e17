blixard_test(state_test LINK blixard_state blixard_consensus blixard_replication)
# Runs the same tests at feature levels 1 and 2, as in a cluster with a member built from f3ebe34 or 343664e. The search
# for leaks chooses its own levels.
set(at_level state_test --gtest_filter=-data_flows.*)
blixard_add_test(state_test_level_1 COMMAND ${at_level} CASES ENVIRONMENT BLIXARD_TEST_LEVEL=1)
blixard_add_test(state_test_level_2 COMMAND ${at_level} CASES FULL ENVIRONMENT BLIXARD_TEST_LEVEL=2)
blixard_subdirectories()
