# Backups on targets, by the real restic.
if(TARGET blixard)
  foreach(name policies_test restore_test stores_test servers_test)
    add_test(NAME ${name} COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}.py)
    set_tests_properties(${name} PROPERTIES LABELS integration TIMEOUT 400 COST 30
      SKIP_REGULAR_EXPRESSION "nothing was tested"
      ENVIRONMENT "BLIXARD_BIN=$<TARGET_FILE:blixard>")
  endforeach()
endif()
