# Today's program beside the released one, which lies beside the checkout where there is one
# (BLIXARD_RELEASED names another place).
if(TARGET blixard)
  foreach(name mixed_test rolling_test)
    add_test(NAME compat_${name}
      COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}.py)
    set_tests_properties(compat_${name} PROPERTIES LABELS integration TIMEOUT 300
      SKIP_REGULAR_EXPRESSION "nothing was tested"
      ENVIRONMENT "BLIXARD_BIN=$<TARGET_FILE:blixard>")
  endforeach()
  # Once more with the release of level 1.
  add_test(NAME compat_mixed_level_1_test
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/mixed_test.py)
  set_tests_properties(compat_mixed_level_1_test PROPERTIES LABELS integration TIMEOUT 300
    SKIP_REGULAR_EXPRESSION "nothing was tested"
    ENVIRONMENT "BLIXARD_BIN=$<TARGET_FILE:blixard>;BLIXARD_RELEASED=${CMAKE_SOURCE_DIR}/../shared/compat/blixard-f3ebe34")
endif()
