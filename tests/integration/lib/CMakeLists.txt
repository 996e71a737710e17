# The checkers that the cluster tests rely on are tested themselves.
foreach(checker history_test recording_disk_test vm_watch_test)
  add_test(NAME ${checker} COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${checker}.py)
  set_tests_properties(${checker} PROPERTIES LABELS integration TIMEOUT 120
    ENVIRONMENT "BLIXARD_BIN=none")  # they start no node
endforeach()

# To be preloaded by a node whose disk is to fail.
add_library(blixard_failing_disk MODULE failing_disk.cpp)
target_link_libraries(blixard_failing_disk PRIVATE ${CMAKE_DL_LIBS})
