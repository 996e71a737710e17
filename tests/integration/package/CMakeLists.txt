# The package and what `cmake --install` lays down are made of the release build: elsewhere they say nothing.
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND NOT BLIXARD_SANITIZE)
  add_test(NAME package_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/package_test.py)
  add_test(NAME install_test
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/install_test.py ${CMAKE_BINARY_DIR})
  set_tests_properties(install_test PROPERTIES LABELS integration TIMEOUT 1500 COST 50)
  set_tests_properties(package_test PROPERTIES LABELS integration TIMEOUT 1800 COST 250 RESOURCE_LOCK build_folder)
endif()
