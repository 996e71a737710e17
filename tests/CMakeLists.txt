# GoogleTest's headers, compiled once for all test programs.
set(google_test <gtest/gtest.h> <gmock/gmock.h>)
blixard_precompile(blixard_test_pch HEADERS ${google_test} OPTIONS -O0 LINK GTest::gmock GTest::gtest)
blixard_precompile(blixard_schema_test_pch HEADERS ${google_test} ${BLIXARD_SCHEMA_HEADER} OPTIONS -O0
  LINK GTest::gmock GTest::gtest blixard_proto)

find_package(Python3 REQUIRED COMPONENTS Interpreter)

foreach(part unit scenarios sim actors integration bench fuzz)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${part}/CMakeLists.txt)
    add_subdirectory(${part})
  endif()
endforeach()
