blixard_test(figures_test LINK blixard_figures)
target_compile_definitions(figures_test PRIVATE EXAMPLE_PAGE="${CMAKE_CURRENT_SOURCE_DIR}/page.txt")
