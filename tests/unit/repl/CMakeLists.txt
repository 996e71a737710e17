# It replaces operator new.
blixard_test(repl_cost_test SOURCES cost_test.cpp LINK blixard_repl)
blixard_test(repl_test LINK blixard_repl blixard_cli)
target_compile_definitions(repl_test PRIVATE BLIXARD_SOURCES="${CMAKE_SOURCE_DIR}")
