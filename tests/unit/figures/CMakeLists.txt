blixard_test(figures_test SOURCES history_test.cpp kernel_test.cpp recorder_test.cpp LINK blixard_figures)
target_compile_definitions(figures_test PRIVATE EXAMPLE_PAGE="${CMAKE_CURRENT_SOURCE_DIR}/page.txt")
