add_test(NAME alerts_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/alerts_test.py)
set_tests_properties(alerts_test PROPERTIES LABELS integration TIMEOUT 60)
add_test(NAME prometheus_test
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/prometheus_test.py)
set_tests_properties(prometheus_test PROPERTIES LABELS integration TIMEOUT 300
  ENVIRONMENT "BLIXARD_BIN=$<TARGET_FILE:blixard>")
