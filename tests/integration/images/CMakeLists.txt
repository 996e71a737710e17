# Images, snapshots and backups on real nodes, with guests that are a boot sector.
if(TARGET blixard)
  foreach(name images_test import_test snapshots_test tasks_test)
    add_test(NAME ${name} COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}.py)
    set_tests_properties(${name} PROPERTIES LABELS integration TIMEOUT 300 COST 30
      SKIP_REGULAR_EXPRESSION "nothing was tested"
      ENVIRONMENT "BLIXARD_BIN=$<TARGET_FILE:blixard>")
  endforeach()
endif()
