# Functions that declare tests. scripts/test runs them.
#
# A test's first label is its directory below tests/. The label `full` excludes a test from the quick tier.
# Without BLIXARD_ALL_TESTS only the quick tier is declared, so that plain ctest runs it.
find_package(Python3 3.15 REQUIRED COMPONENTS Interpreter)
set(BLIXARD_TEST_REPORTS ${CMAKE_BINARY_DIR}/test-reports)

# blixard_add_test(NAME COMMAND word... [FULL] [CASES] [TIMEOUT seconds] [ENVIRONMENT name=value...] [FOLDER label])
#
# With CASES, the command must write a JUnit report of its cases, as GoogleTest and tests/integration/lib/suite.py do; a
# missing report is a failure. Without CASES, the command can skip the test by printing a reason and exiting with 77.
function(blixard_add_test name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "FULL;CASES" "TIMEOUT;FOLDER" "COMMAND;ENVIRONMENT")
  if(NOT BLIXARD_ALL_TESTS)
    if(arg_FULL)
      return()
    endif()
    list(APPEND arg_ENVIRONMENT TEST_TIER=quick)
  endif()
  if(NOT arg_TIMEOUT)
    set(arg_TIMEOUT 600)
  endif()
  if(BLIXARD_SANITIZE)
    math(EXPR arg_TIMEOUT "${arg_TIMEOUT} * 6")
  endif()
  if(NOT arg_FOLDER)
    file(RELATIVE_PATH arg_FOLDER ${CMAKE_SOURCE_DIR}/tests ${CMAKE_CURRENT_SOURCE_DIR})
  endif()
  set(labels ${arg_FOLDER})
  if(arg_FULL)
    list(APPEND labels full)
  endif()
  add_test(NAME ${name} COMMAND ${arg_COMMAND})
  if(arg_CASES)
    list(APPEND labels cases)
    list(APPEND arg_ENVIRONMENT GTEST_OUTPUT=xml:${BLIXARD_TEST_REPORTS}/${name}.xml)
  else()
    set_tests_properties(${name} PROPERTIES SKIP_RETURN_CODE 77)
  endif()
  set_tests_properties(${name} PROPERTIES LABELS "${labels}" TIMEOUT ${arg_TIMEOUT} ENVIRONMENT "${arg_ENVIRONMENT}")
endfunction()

# blixard_test(NAME [SOURCES pattern...] [LINK library...] [FULL]): declares a GoogleTest program, which ctest runs as
# one test. By default it contains all .cpp files of the directory that no earlier target has claimed. Test code is
# never optimised.
function(blixard_test name)
  cmake_parse_arguments(arg "FULL" "" "SOURCES;LINK" ${ARGN})
  if(NOT arg_SOURCES)
    set(arg_SOURCES *.cpp)
  endif()
  blixard_claim(sources ${arg_SOURCES})
  blixard_units(sources ${name} ${BLIXARD_TEST_UNIT_BYTES} ${sources})
  add_executable(${name} ${sources})
  target_compile_options(${name} PRIVATE -O0)
  target_link_libraries(${name} PRIVATE ${arg_LINK} blixard_proto GTest::gmock GTest::gtest GTest::gtest_main)
  blixard_link_hot_first(${name} ${arg_LINK})
  blixard_use_precompiled(${name} blixard_test_pch)
  set(tier)
  if(arg_FULL)
    set(tier FULL)
  endif()
  blixard_add_test(${name} COMMAND ${name} CASES ${tier})
endfunction()

# blixard_check_test_files(): fails if a test file belongs to no target, because that test would silently never run.
function(blixard_check_test_files)
  file(GLOB_RECURSE files CONFIGURE_DEPENDS *_test.cpp *_test.py *_bench.cpp *_fuzz.cpp)
  get_property(claimed GLOBAL PROPERTY blixard_claimed)
  list(REMOVE_ITEM files ${claimed})
  if(files)
    list(JOIN files "\n " files)
    message(FATAL_ERROR "No CMakeLists.txt declares these tests:\n ${files}")
  endif()
endfunction()
