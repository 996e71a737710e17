blixard_test(storage_fault_points_test SOURCES fault_points_test.cpp LINK blixard_storage)
if(BLIXARD_PROFILE STREQUAL release)  # release builds have no fault points
  set_tests_properties(storage_fault_points_test PROPERTIES DISABLED ON)
  set_target_properties(storage_fault_points_test PROPERTIES EXCLUDE_FROM_ALL ON)
endif()
blixard_test(storage_test LINK blixard_storage blixard_messages)
