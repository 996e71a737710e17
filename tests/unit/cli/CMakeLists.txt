# A separate executable, because this test replaces operator new.
blixard_test(cli_cost_test SOURCES cost_test.cpp LINK blixard_cli)
blixard_test(cli_test LINK blixard_cli blixard_cli_programs)
target_compile_definitions(cli_test PRIVATE BLIXARD_SOURCES="${CMAKE_SOURCE_DIR}")
blixard_subdirectories()
