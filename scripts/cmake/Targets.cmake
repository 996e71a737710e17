# Functions that declare libraries.
#
# Compiling a file spends most of its time on headers that other files also include. Two measures reduce that cost:
#
# - A target's sources are compiled in a few *units*: generated files that include them. A name in an anonymous
#   namespace must therefore be unique in its library; scripts/rules checks this.
# - The standard library, the JSON library and the Protobuf schema are precompiled.
#
# The profiles `dev`, `asan` and `tsan` optimise only the sources that a library lists as HOT.

# Approximate bytes of source per unit, chosen so that recompiling a unit takes at most about 20 s.
set(BLIXARD_UNIT_BYTES 260000)
set(BLIXARD_HOT_UNIT_BYTES 130000)
set(BLIXARD_TEST_UNIT_BYTES 130000)

# A placeholder source, because CMake does not allow a library without sources.
set(BLIXARD_EMPTY_SOURCE ${CMAKE_BINARY_DIR}/empty.cpp)
file(CONFIGURE OUTPUT ${BLIXARD_EMPTY_SOURCE} CONTENT "")

# blixard_units(RESULT NAME BYTES file...): writes the units NAME.1.cpp, NAME.2.cpp and so on, of similar sizes. CMake's
# UNITY_BUILD is not used because it writes absolute paths, which keep checkouts from sharing ccache entries.
function(blixard_units result name bytes_max)
  set(units)
  set(total 0)
  foreach(file IN LISTS ARGN)
    cmake_path(ABSOLUTE_PATH file NORMALIZE)
    file(SIZE ${file} bytes)
    math(EXPR total "${total} + ${bytes}")
  endforeach()
  math(EXPR count "${total} / ${bytes_max} + 1")
  set(before 0)
  foreach(file IN LISTS ARGN)
    cmake_path(ABSOLUTE_PATH file NORMALIZE)
    file(SIZE ${file} bytes)
    math(EXPR number "(${before} + ${bytes} / 2) * ${count} / ${total} + 1")
    math(EXPR before "${before} + ${bytes}")
    cmake_path(RELATIVE_PATH file BASE_DIRECTORY ${CMAKE_SOURCE_DIR})
    list(APPEND units ${number})
    string(APPEND includes_${number} "#include \"${file}\"\n")
  endforeach()
  list(REMOVE_DUPLICATES units)
  # Silence two warnings that units cause: a file's private names are visible in the following files, and g++ treats an
  # included source file as a header.
  set(head "#pragma GCC diagnostic ignored \"-Wshadow\"\n")
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    string(APPEND head "#pragma GCC diagnostic ignored \"-Wsubobject-linkage\"\n")
  endif()
  foreach(number IN LISTS units)
    file(CONFIGURE OUTPUT units/${name}.${number}.cpp CONTENT "${head}${includes_${number}}" @ONLY)
  endforeach()
  list(TRANSFORM units REPLACE ".+" "${CMAKE_CURRENT_BINARY_DIR}/units/${name}.\\0.cpp")
  if(NOT BLIXARD_UNITS)
    set(units ${ARGN})
    list(TRANSFORM units PREPEND ${CMAKE_CURRENT_SOURCE_DIR}/ REGEX "^[^/]")
  endif()
  set(${result} ${units} PARENT_SCOPE)
endfunction()

# blixard_claim(RESULT pattern...): returns the matching files that no target has claimed yet. It searches this
# directory and those subdirectories that have no CMakeLists.txt. A pattern that matches nothing is an error.
function(blixard_claim result)
  get_property(claimed GLOBAL PROPERTY blixard_claimed)
  file(GLOB nested CONFIGURE_DEPENDS */CMakeLists.txt)
  foreach(list IN LISTS nested)
    cmake_path(GET list PARENT_PATH directory)
    file(GLOB_RECURSE others ${directory}/*)
    list(APPEND claimed ${others})
  endforeach()
  set(files)
  foreach(pattern IN LISTS ARGN)
    file(GLOB_RECURSE found CONFIGURE_DEPENDS ${pattern})
    list(REMOVE_ITEM found ${claimed} ${files})
    if(NOT found)
      message(FATAL_ERROR "${CMAKE_CURRENT_SOURCE_DIR} has no ${pattern}")
    endif()
    list(APPEND files ${found})
  endforeach()
  set_property(GLOBAL APPEND PROPERTY blixard_claimed ${files})
  set(${result} ${files} PARENT_SCOPE)
endfunction()

# blixard_subdirectories(): adds every subdirectory that has a CMakeLists.txt.
function(blixard_subdirectories)
  file(GLOB lists CONFIGURE_DEPENDS */CMakeLists.txt)
  foreach(list IN LISTS lists)
    cmake_path(GET list PARENT_PATH directory)
    add_subdirectory(${directory})
  endforeach()
endfunction()

# blixard_embed(NAME FUNCTION=FILE...): makes the library blixard_NAME. Its functions, which the directory's embedded.hpp
# declares in the namespace NAME, return the bytes of those files.
function(blixard_embed name)
  list(TRANSFORM ARGN REPLACE "^[^=]+=" "" OUTPUT_VARIABLE files)
  file(RELATIVE_PATH header ${CMAKE_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/embedded.hpp)
  set(script ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/embed.cmake)
  add_custom_command(OUTPUT embedded.cpp
    COMMAND ${CMAKE_COMMAND} -DOUTPUT=embedded.cpp -DHEADER=${header} -DNAMESPACE=${name} "-DFILES=${ARGN}" -P ${script}
    DEPENDS ${script} ${files} VERBATIM)
  add_library(blixard_${name} STATIC ${CMAKE_CURRENT_BINARY_DIR}/embedded.cpp)
endfunction()

# CMake's default options pass absolute paths that ccache cannot rewrite, so every checkout would compile everything.
if(CMAKE_CXX_COMPILER_ID MATCHES "Clang")
  set(CMAKE_CXX_COMPILE_OPTIONS_CREATE_PCH -Xclang -emit-pch -Xclang -include -Xclang cmake_pch.hxx -x c++-header)
  set(CMAKE_CXX_COMPILE_OPTIONS_USE_PCH -include-pch <PCH_FILE>)
endif()

# blixard_precompile(NAME [HEADERS <h>...] [OPTIONS flag...] [LINK library...]): declares a precompiled header that
# other targets can use.
function(blixard_precompile name)
  cmake_parse_arguments(arg "" "" "HEADERS;OPTIONS;LINK" ${ARGN})
  add_library(${name} STATIC EXCLUDE_FROM_ALL ${BLIXARD_EMPTY_SOURCE})
  target_compile_options(${name} PRIVATE ${arg_OPTIONS})
  target_include_directories(${name} PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/CMakeFiles/${name}.dir)  # for cmake_pch.hxx
  target_link_libraries(${name} PRIVATE blixard_schema_headers ${arg_LINK})
  set_property(TARGET ${name} PROPERTY CXX_COMPILER_LAUNCHER
    ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/fresh-header ${CMAKE_CXX_COMPILER_LAUNCHER})
  target_precompile_headers(${name} PRIVATE <algorithm> <array> <atomic> <charconv> <chrono> <deque> <filesystem>
    <fstream> <functional> <map> <memory> <mutex> <optional> <set> <span> <sstream> <string> <thread> <unordered_map>
    <variant> <vector> <nlohmann/json.hpp> <tl/expected.hpp> <messages/schema/cluster.pb.h> ${arg_HEADERS})
endfunction()

# blixard_use_precompiled(TARGET [NAME]): compiles TARGET with a precompiled header. With such a header, g++ ignores
# the pragmas that suppress three false warnings in <string> (GCC bug 64117), so these warnings are turned off.
function(blixard_use_precompiled target)
  set(name ${ARGN} blixard_pch)
  list(GET name 0 name)
  target_precompile_headers(${target} REUSE_FROM ${name})
  target_compile_options(${target} PRIVATE
    "$<$<CXX_COMPILER_ID:GNU>:-Wno-array-bounds;-Wno-stringop-overflow;-Wno-stringop-overread>")
endfunction()

# blixard_hot(TARGET source...): optimises these sources in every profile.
function(blixard_hot target)
  if(NOT BLIXARD_HOT_OPTIONS OR NOT ARGN)
    return()
  endif()
  set_property(SOURCE ${ARGN} APPEND PROPERTY COMPILE_OPTIONS ${BLIXARD_HOT_OPTIONS})
  set(names ${ARGN})
  list(TRANSFORM names REPLACE ".*/" "")
  list(JOIN names "|" names)
  set_property(TARGET ${target} PROPERTY hot_objects "$<FILTER:$<TARGET_OBJECTS:${target}>,INCLUDE,/(${names}).o$>")
endfunction()

# blixard_library(NAME [HOT pattern...] [SOURCES pattern...] [LINK library...]): declares the static library
# blixard_NAME. By default it contains all .cpp files of the directory that no earlier target has claimed; with `SOURCES
# none`, only the HOT files. It uses the precompiled header only if it links blixard_proto, so that a schema change does
# not rebuild the other libraries.
function(blixard_library name)
  cmake_parse_arguments(arg "" "" "HOT;SOURCES;LINK" ${ARGN})
  if(NOT arg_SOURCES AND NOT arg_HOT STREQUAL "*.cpp")
    set(arg_SOURCES *.cpp)
  endif()
  list(REMOVE_ITEM arg_SOURCES none)
  blixard_claim(hot ${arg_HOT})
  blixard_claim(rest ${arg_SOURCES})
  blixard_units(hot ${name}.hot ${BLIXARD_HOT_UNIT_BYTES} ${hot})
  blixard_units(rest ${name} ${BLIXARD_UNIT_BYTES} ${rest})
  add_library(blixard_${name} STATIC ${hot} ${rest})
  blixard_hot(blixard_${name} ${hot})
  target_link_libraries(blixard_${name} PUBLIC ${arg_LINK})
  if(blixard_proto IN_LIST arg_LINK)
    blixard_use_precompiled(blixard_${name})
  endif()
endfunction()

# blixard_link_hot_first(TARGET library...): links the libraries' optimised objects first. The linker keeps the first
# definition of an inline function or template, so hot code would otherwise call unoptimised definitions.
function(blixard_link_hot_first target)
  foreach(library IN LISTS ARGN)
    if(TARGET ${library})
      get_property(objects TARGET ${library} PROPERTY hot_objects)
      target_sources(${target} PRIVATE ${objects})
    endif()
  endforeach()
endfunction()
