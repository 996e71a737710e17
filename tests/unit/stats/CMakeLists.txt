blixard_test(stats_test LINK blixard_stats)
target_compile_definitions(stats_test PRIVATE EXAMPLE_PAGE="${CMAKE_CURRENT_SOURCE_DIR}/page.txt")
