# Blixard: virtual machines on a group of hosts, one process per host.
#
# One static library per folder of runtime/, so that the layers of scripts/DEVELOPING.md are also link-time layers.
# scripts/build picks compiler, build type and sanitizer.
cmake_minimum_required(VERSION 3.25)
project(blixard VERSION 0.1.0 LANGUAGES CXX)

if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release CACHE STRING "" FORCE)
endif()
set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_CXX_FLAGS_RELEASE "-O2 -g1")
set(CMAKE_CXX_FLAGS_DEBUG "-O1 -g")
list(PREPEND CMAKE_MODULE_PATH ${CMAKE_SOURCE_DIR}/scripts/cmake)

option(BLIXARD_TESTS "build tests and benchmarks with all the rest, as scripts/build does" OFF)
option(BLIXARD_FAULT_POINTS "read BLIXARD_FAULTS; never in a release package" OFF)
set(BLIXARD_SANITIZE "" CACHE STRING "empty, address (with undefined) or thread")
if(CMAKE_BUILD_TYPE STREQUAL "Release" OR BLIXARD_SANITIZE)
  set(together ON)
endif()
option(BLIXARD_TOGETHER "compile small files as one" ${together})

find_program(CCACHE ccache)
if(CCACHE)
  # PWD: what clang writes into a precompiled header as its folder is then right in every checkout.
  # Huge pages: ccache reads that header of 240 MB for each file, and so needs 40 % less time.
  set(CMAKE_CXX_COMPILER_LAUNCHER ${CMAKE_COMMAND} -E env PWD=/proc/self/cwd GLIBC_TUNABLES=glibc.malloc.hugetlb=1
    CCACHE_SLOPPINESS=pch_defines,time_macros,include_file_mtime,include_file_ctime
    CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NOHASHDIR=1 ${CCACHE})
else()
  add_compile_options(-ffile-prefix-map=${CMAKE_SOURCE_DIR}/=)  # as ccache does: the program names no checkout
endif()
find_program(MOLD mold)
if(MOLD)
  # g++ 12 and clang 14 both know -fuse-ld=mold.
  add_link_options(-fuse-ld=mold)
endif()

add_compile_options(-Wall -Wextra -Wshadow -Wnon-virtual-dtor -Woverloaded-virtual -Werror
  -fno-omit-frame-pointer -Wno-missing-field-initializers)  # designated initializers leave defaults out
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # With -D for ccache: a precompiled header must hash the same in every build folder.
  add_compile_options(-fpch-preprocess)
else()
  add_compile_options(-Xclang -fno-pch-timestamp)
endif()
if(BLIXARD_SANITIZE STREQUAL "address")
  add_compile_options(-gline-tables-only -fsanitize=address,undefined -fno-sanitize-recover=undefined)
  add_link_options(-fsanitize=address,undefined)
elseif(BLIXARD_SANITIZE STREQUAL "thread")
  add_compile_options(-gline-tables-only -fsanitize=thread)
  add_link_options(-fsanitize=thread)
endif()
if(BLIXARD_FAULT_POINTS)
  add_compile_definitions(BLIXARD_FAULT_POINTS=1)
endif()
include_directories(${CMAKE_SOURCE_DIR})

find_package(CAF 0.17.6 REQUIRED COMPONENTS core)
find_package(Protobuf REQUIRED)
find_package(OpenSSL REQUIRED)
find_package(fmt REQUIRED)
find_package(spdlog REQUIRED)
find_package(nlohmann_json REQUIRED)
find_package(prometheus-cpp CONFIG REQUIRED)
find_package(GTest REQUIRED)
find_package(benchmark REQUIRED)
find_package(PkgConfig REQUIRED)
pkg_check_modules(ISAL REQUIRED IMPORTED_TARGET libisal)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
pkg_check_modules(EDIT REQUIRED IMPORTED_TARGET libedit)

enable_testing()
include(Precompiled)

# blixard_together(SOURCES "a.cpp b.cpp" ...): in a list of sources, the files of each string become one, which
# includes them: reading the same headers is most of what a small file costs. What is missing in one of them another
# may include: scripts/tidy looks at files that have changed by themselves. Files with the same name for two things of
# their own cannot stand together, nor can those with fault points: tests compile them anew.
# Parts are named without the folder of the checkout, as UNITY_BUILD does not: ccache has them for the next one,
# and a program is the same wherever it is built.
function(blixard_together sources)
  file(RELATIVE_PATH folder ${CMAKE_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR})
  set(result ${${sources}})
  foreach(files IN LISTS ARGN)
    separate_arguments(files UNIX_COMMAND "${files}")
    # Names of one file are seen in the next, and what is its own stands in an included file.
    set(text "#pragma GCC diagnostic ignored \"-Wshadow\"\n")
    if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
      string(APPEND text "#pragma GCC diagnostic ignored \"-Wsubobject-linkage\"\n")
    endif()
    foreach(file IN LISTS files)
      if(NOT file IN_LIST result)
        message(FATAL_ERROR "${folder}: ${file} stands with those compiled together, and is no source")
      endif()
      list(REMOVE_ITEM result ${file})
      string(APPEND text "#include \"${folder}/${file}\"\n")
    endforeach()
    list(GET files 0 first)
    set(unit ${CMAKE_CURRENT_BINARY_DIR}/with_${first})
    file(CONFIGURE OUTPUT ${unit} CONTENT "${text}" @ONLY)
    list(APPEND result ${unit})
  endforeach()
  set(${sources} ${result} PARENT_SCOPE)
endfunction()

# With sanitizers, optimizing is most of what clang does. It pays for what the simulators run, and not for these.
set(BLIXARD_SELDOM_RUN api backups cli client figures guard images imports network node repl shell vm)

# blixard_library(NAME SOURCES a.cpp ... [TOGETHER "a.cpp b.cpp" ...] LINK lib ...): a static library blixard_NAME.
function(blixard_library name)
  cmake_parse_arguments(arg "" "" "SOURCES;TOGETHER;LINK" ${ARGN})
  if(BLIXARD_TOGETHER)
    blixard_together(arg_SOURCES ${arg_TOGETHER})
  endif()
  add_library(blixard_${name} STATIC ${arg_SOURCES})
  target_link_libraries(blixard_${name} PUBLIC ${arg_LINK})
  blixard_links_schema(schema ${arg_LINK})
  if(NOT schema OR name STREQUAL actors)  # which have CAF precompiled, too
    return()
  elseif(BLIXARD_SANITIZE AND name IN_LIST BLIXARD_SELDOM_RUN)
    blixard_with_schema_unoptimized(blixard_${name})
  else()
    blixard_with_schema(blixard_${name})
  endif()
endfunction()

# blixard_by_fours(SOURCES NAME_test.cpp ...): the tests in a list of sources are compiled up to four together, but for
# those that are named.
function(blixard_by_fours sources)
  set(tests ${${sources}})
  list(FILTER tests INCLUDE REGEX "_test\\.cpp$")
  list(REMOVE_ITEM tests ${ARGN})
  set(groups)
  set(group)
  foreach(test IN LISTS tests)
    string(APPEND group "${test} ")
    string(REGEX MATCHALL " " ends "${group}")
    list(LENGTH ends size)
    if(size EQUAL 4)
      list(APPEND groups "${group}")
      set(group)
    endif()
  endforeach()
  list(APPEND groups ${group})
  blixard_together(${sources} ${groups})
  set(${sources} ${${sources}} PARENT_SCOPE)
endfunction()

# blixard_test(NAME SOURCES ... LINK ... [ALONE file ...] [LABELS ...] [TIMEOUT s]): a GoogleTest program registered
# whole (one ctest test per program: thousands of process starts would cost more than they tell). Its files are compiled
# four by four, but for those ALONE, and not optimized: they run once. With sanitizers they have more time.
set(BLIXARD_TEST_PATIENCE 1)
if(BLIXARD_SANITIZE)
  set(BLIXARD_TEST_PATIENCE 3)
endif()
function(blixard_test name)
  cmake_parse_arguments(arg "" "TIMEOUT" "SOURCES;ALONE;LINK;LABELS" ${ARGN})
  if(NOT arg_TIMEOUT)
    set(arg_TIMEOUT 120)
  endif()
  math(EXPR arg_TIMEOUT "${arg_TIMEOUT} * ${BLIXARD_TEST_PATIENCE}")
  if(BLIXARD_TOGETHER)
    blixard_by_fours(arg_SOURCES ${arg_ALONE})
  endif()
  add_executable(${name} ${arg_SOURCES})
  target_compile_options(${name} PRIVATE -O0)
  target_link_libraries(${name} PRIVATE ${arg_LINK} GTest::gmock GTest::gtest GTest::gtest_main)
  blixard_links_schema(schema ${arg_LINK})
  if(schema)
    target_precompile_headers(${name} REUSE_FROM blixard_schema_test_pch)
  elseif(NOT arg_LABELS STREQUAL "nopch")
    target_precompile_headers(${name} REUSE_FROM blixard_test_pch)
  endif()
  add_test(NAME ${name} COMMAND ${name})
  set_tests_properties(${name} PROPERTIES LABELS "${arg_LABELS}" TIMEOUT ${arg_TIMEOUT})
endfunction()

add_subdirectory(messages)
add_subdirectory(runtime)
add_subdirectory(metrics)
add_subdirectory(actors)
add_subdirectory(apps)
if(BLIXARD_TESTS)
  add_subdirectory(tests)
else()
  add_subdirectory(tests EXCLUDE_FROM_ALL)  # who installs needs none; `tests/all` builds them
endif()
