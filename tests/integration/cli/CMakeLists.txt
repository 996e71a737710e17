if(TARGET blixard)
  add_test(NAME cli_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/cli_test.py)
  add_test(NAME terminal_test
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/terminal_test.py)
  add_test(NAME completion_test
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/completion_test.py)
  add_test(NAME login_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/login_test.py)
  set_tests_properties(cli_test terminal_test completion_test login_test PROPERTIES LABELS integration TIMEOUT 300
    ENVIRONMENT "BLIXARD_BIN=$<TARGET_FILE:blixard>")
endif()
