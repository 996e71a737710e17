if(TARGET blixard)
  foreach(name commands access automation)
    add_test(NAME api_${name}_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py)
    set_tests_properties(api_${name}_test PROPERTIES LABELS integration TIMEOUT 300
      ENVIRONMENT "BLIXARD_BIN=$<TARGET_FILE:blixard>")
  endforeach()
endif()
