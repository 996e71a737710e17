# A separate executable, because these tests change the process's signal handlers.
blixard_test(base_stop_signals_test SOURCES stop_signals_test.cpp LINK blixard_base)
blixard_test(base_test LINK blixard_base blixard_calendar)
target_compile_definitions(base_test PRIVATE BLIXARD_SOURCES="${CMAKE_SOURCE_DIR}")
