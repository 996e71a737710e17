blixard_test(maintenance_test LINK blixard_maintenance)
target_compile_definitions(maintenance_test PRIVATE MAINTAIN_SCRIPT="${CMAKE_SOURCE_DIR}/apps/package/maintain")
