# Precompiled headers. Reading the schema, JSON and the standard library takes 3 to 4 s for each file, which is half
# of a build. What links the schema has them precompiled; the rest does not, and so is not compiled anew when the
# schema changes. A compiler takes such a header only with the optimization that it was made with.
set(BLIXARD_USUAL_HEADERS <algorithm> <chrono> <filesystem> <functional> <map> <memory> <optional> <set> <span> <string>
  <variant> <vector> <nlohmann/json.hpp>)
set(BLIXARD_SCHEMA_HEADER <messages/cluster.pb.h>)

# CMake names the checkout in these options where ccache does not look for it: another one would compile all anew.
if(CMAKE_CXX_COMPILER_ID MATCHES "Clang")
  set(CMAKE_CXX_COMPILE_OPTIONS_CREATE_PCH -Xclang -emit-pch -Xclang -include -Xclang cmake_pch.hxx -x c++-header)
  set(CMAKE_CXX_COMPILE_OPTIONS_USE_PCH -include-pch <PCH_FILE>)
endif()

# blixard_precompile(NAME HEADERS <h> ... [OPTIONS flag ...] [LINK lib ...]): a target for others to REUSE_FROM.
function(blixard_precompile name)
  cmake_parse_arguments(arg "" "" "HEADERS;OPTIONS;LINK" ${ARGN})
  file(CONFIGURE OUTPUT ${name}.cpp CONTENT "")
  add_library(${name} STATIC EXCLUDE_FROM_ALL ${CMAKE_CURRENT_BINARY_DIR}/${name}.cpp)
  target_compile_options(${name} PRIVATE ${arg_OPTIONS})
  target_include_directories(${name} PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/CMakeFiles/${name}.dir)  # has cmake_pch.hxx
  target_link_libraries(${name} PRIVATE ${arg_LINK})
  set_property(TARGET ${name} PROPERTY CXX_COMPILER_LAUNCHER
    ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/fresh-header ${CMAKE_CXX_COMPILER_LAUNCHER})
  target_precompile_headers(${name} PRIVATE ${BLIXARD_USUAL_HEADERS} ${arg_HEADERS})
endfunction()

# blixard_links_schema(RESULT lib ...): whether one of them is the schema or links it.
function(blixard_links_schema result)
  set(found OFF)
  foreach(library IN LISTS ARGN)
    if(library STREQUAL blixard_proto)
      set(found ON)
    elseif(NOT found AND library MATCHES "^blixard_" AND TARGET ${library})
      get_target_property(links ${library} LINK_LIBRARIES)
      blixard_links_schema(found ${links})
    endif()
  endforeach()
  set(${result} ${found} PARENT_SCOPE)
endfunction()

# blixard_reuse(TARGET NAME): it is optimized, and takes the precompiled headers of NAME. In those g++ 12 forgets where
# <string> has turned off three warnings, which are false there (GCC's bug 64117).
function(blixard_reuse target name)
  target_precompile_headers(${target} REUSE_FROM ${name})
  target_compile_options(${target} PRIVATE
    "$<$<CXX_COMPILER_ID:GNU>:-Wno-array-bounds;-Wno-stringop-overflow;-Wno-stringop-overread>")
endfunction()

# blixard_with_schema(TARGET): it is optimized as the product, and has the schema precompiled.
function(blixard_with_schema target)
  blixard_reuse(${target} blixard_pch)
endfunction()

# blixard_with_schema_unoptimized(TARGET)
function(blixard_with_schema_unoptimized target)
  target_compile_options(${target} PRIVATE -O0)
  target_precompile_headers(${target} REUSE_FROM blixard_pch_unoptimized)
endfunction()
