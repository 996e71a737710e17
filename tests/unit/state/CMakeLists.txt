blixard_test(state_test LINK blixard_state blixard_consensus)
# Once more as in a cluster that a member of f3ebe34, or of 343664e, takes part in.
blixard_add_test(state_test_level_1 COMMAND state_test CASES ENVIRONMENT BLIXARD_TEST_LEVEL=1)
blixard_add_test(state_test_level_2 COMMAND state_test CASES FULL ENVIRONMENT BLIXARD_TEST_LEVEL=2)
blixard_subdirectories()
