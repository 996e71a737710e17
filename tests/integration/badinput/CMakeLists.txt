# Wrong, hostile and unlucky input against real nodes: a clear error, and nothing is lost.
function(badinput_test name timeout)
  add_test(NAME badinput_${name}
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}.py)
  set_tests_properties(badinput_${name} PROPERTIES LABELS integration TIMEOUT ${timeout}
    ENVIRONMENT "BLIXARD_BIN=$<TARGET_FILE:blixard>")
endfunction()
if(TARGET blixard)
  badinput_test(wire_test 600)
  badinput_test(start_test 300)
  badinput_test(request_test 300)
  badinput_test(crowd_test 300)
endif()
