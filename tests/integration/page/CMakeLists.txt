if(TARGET blixard)
  add_test(NAME page_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/page_test.py)
  set_tests_properties(page_test PROPERTIES LABELS integration TIMEOUT 600
    ENVIRONMENT "BLIXARD_BIN=$<TARGET_FILE:blixard>")
endif()
