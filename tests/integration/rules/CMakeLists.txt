add_test(NAME rules_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/rules_test.py)
add_test(NAME profile_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/profile_test.py)
add_test(NAME scripts_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/scripts_test.py)
set_tests_properties(rules_test profile_test scripts_test PROPERTIES LABELS integration TIMEOUT 120)
