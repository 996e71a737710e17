if(BLIXARD_PROFILE STREQUAL release)  # release builds have no fault points
  blixard_claim(unused fault_points_test.cpp)
else()
  blixard_test(storage_fault_points_test SOURCES fault_points_test.cpp LINK blixard_storage)
endif()
blixard_test(storage_test LINK blixard_storage blixard_messages)
