# A node with fault points, whatever this build has: the sources that know of them are compiled once
# more; the rest is the node's own libraries, whose copies of these files the linker then leaves out.
if(TARGET blixard)
  file(GLOB_RECURSE candidates CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/apps/*.cpp
    ${CMAKE_SOURCE_DIR}/actors/*.cpp ${CMAKE_SOURCE_DIR}/runtime/*.cpp)
  set(node_sources ${CMAKE_SOURCE_DIR}/apps/main.cpp)
  foreach(source IN LISTS candidates)
    file(STRINGS ${source} uses REGEX "#include \"runtime/base/fault.hpp\"")
    if(uses)
      list(APPEND node_sources ${source})
    endif()
  endforeach()
  add_executable(blixard_faults ${node_sources})
  target_compile_definitions(blixard_faults PRIVATE BLIXARD_FAULT_POINTS=1)
  target_link_libraries(blixard_faults PRIVATE blixard_node)
  blixard_with_schema(blixard_faults)

  add_test(NAME fault_points_test
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/fault_points_test.py)
  set_tests_properties(fault_points_test PROPERTIES LABELS integration TIMEOUT 600 COST 50
    ENVIRONMENT "BLIXARD_BIN=$<TARGET_FILE:blixard_faults>;BLIXARD_RELEASE=$<TARGET_FILE:blixard>")
endif()
