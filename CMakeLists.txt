# Blixard: virtual machines on a cluster of hosts, one process per host.
#
# Each library of runtime/ is a separate static library, so the layers in scripts/rules are also link-time layers.
# scripts/build selects the compiler and the profile; scripts/cmake/Targets.cmake has the functions that declare
# targets.
cmake_minimum_required(VERSION 4.4)
project(blixard VERSION 0.11.0 LANGUAGES CXX)

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)  # there are none, and scanning would preprocess each file once more
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
list(PREPEND CMAKE_MODULE_PATH ${CMAKE_SOURCE_DIR}/scripts/cmake)

if(CMAKE_CXX_COMPILER_ID MATCHES "Clang")
  # By itself, clang would take the standard library of Debian's older GCC.
  execute_process(COMMAND g++ -print-libgcc-file-name OUTPUT_VARIABLE libgcc OUTPUT_STRIP_TRAILING_WHITESPACE
    COMMAND_ERROR_IS_FATAL ANY)
  file(REAL_PATH ${libgcc} libgcc)
  cmake_path(GET libgcc PARENT_PATH gcc_directory)
  add_compile_options(--gcc-install-dir=${gcc_directory})
  add_link_options(--gcc-install-dir=${gcc_directory})
elseif(CMAKE_CXX_COMPILER_VERSION VERSION_LESS 16)
  message(FATAL_ERROR "Blixard needs GCC 16 or later: see scripts/toolchain")
endif()

option(BUILD_TESTING "build the quick tests, which need no root" ON)
option(BLIXARD_ALL_TESTS "also declare the long and end-to-end tests and the benchmarks, for scripts/test" OFF)
option(BLIXARD_WERROR "treat warnings as errors" OFF)
set(BLIXARD_PROFILE release CACHE STRING "release, dev, debug, asan or tsan; scripts/build describes them")
set(BLIXARD_UNITS ON)
if(BLIXARD_PROFILE STREQUAL release)
  add_compile_options("$<$<CONFIG:>:-O2;-g1>")  # a CMAKE_BUILD_TYPE brings its own options
  # The hardening of Debian's packages. _FORTIFY_SOURCE needs optimisation, and some compilers predefine it.
  add_compile_options(-fstack-protector-strong -fstack-clash-protection
    "$<$<NOT:$<CONFIG:Debug>>:-U_FORTIFY_SOURCE;-D_FORTIFY_SOURCE=2>")
  add_link_options(-Wl,-z,relro,-z,now)
elseif(BLIXARD_PROFILE STREQUAL debug)
  add_compile_options(-O1 -g)
  set(BLIXARD_UNITS OFF)
elseif(NOT BLIXARD_PROFILE MATCHES "^(dev|asan|tsan)$")
  message(FATAL_ERROR "BLIXARD_PROFILE is ${BLIXARD_PROFILE}, not release, dev, debug, asan or tsan")
elseif(NOT CMAKE_CXX_COMPILER_ID MATCHES "Clang")
  message(FATAL_ERROR "The profile ${BLIXARD_PROFILE} needs clang++")
else()
  # Optimised and unoptimised sources share one precompiled header. clang would reject that, because the macro
  # __OPTIMIZE__ differs, so its validation is turned off.
  set(BLIXARD_HOT_OPTIONS -O2 -Xclang -fno-validate-pch)
  add_compile_options(-O0 -fpch-instantiate-templates)
endif()
if(BLIXARD_PROFILE STREQUAL asan)
  set(BLIXARD_SANITIZE -fsanitize=address,undefined -fno-sanitize-recover=undefined)
elseif(BLIXARD_PROFILE STREQUAL tsan)
  set(BLIXARD_SANITIZE -fsanitize=thread)
endif()
if(BLIXARD_SANITIZE)
  list(TRANSFORM BLIXARD_HOT_OPTIONS REPLACE -O2 -O1)
  add_compile_options(-gline-tables-only ${BLIXARD_SANITIZE})
  add_link_options(${BLIXARD_SANITIZE})
endif()
add_compile_definitions(_GLIBCXX_ASSERTIONS)  # tests/bench/README.md has their cost
# A libstdc++ that was configured for an old C library times its waits by the wall clock, so that setting the clock back
# would prolong them.
add_compile_definitions(_GLIBCXX_USE_PTHREAD_COND_CLOCKWAIT=1)
if(NOT BLIXARD_PROFILE STREQUAL release)
  add_compile_definitions(BLIXARD_FAULT_POINTS=1)
endif()

find_program(CCACHE ccache)
if(CCACHE)
  # clang records the working directory in a precompiled header. This PWD makes that path valid in every checkout.
  set(CMAKE_CXX_COMPILER_LAUNCHER ${CMAKE_COMMAND} -E env PWD=/proc/self/cwd
    CCACHE_SLOPPINESS=pch_defines,time_macros,include_file_mtime,include_file_ctime
    CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NOHASHDIR=1 ${CCACHE})
else()
  # like ccache, keep the checkout's path out of the program
  add_compile_options(-ffile-prefix-map=${CMAKE_SOURCE_DIR}/=)
endif()
find_program(MOLD mold)
if(MOLD)
  add_link_options(-fuse-ld=mold)
endif()

if(BLIXARD_WERROR)
  set(BLIXARD_WERROR_OPTION -Werror)
endif()
add_compile_options(-Wall -Wextra -Wshadow -Wnon-virtual-dtor -Woverloaded-virtual ${BLIXARD_WERROR_OPTION}
  -fno-omit-frame-pointer -Wno-missing-field-initializers)  # designated initializers omit fields that have defaults
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # ccache needs this to hash a precompiled header identically in every build directory.
  add_compile_options(-fpch-preprocess)
  # It reports every function that returns a reference and is passed a temporary, such as a lookup by name.
  add_compile_options(-Wno-dangling-reference)
else()
  add_compile_options(-Xclang -fno-pch-timestamp)
endif()
include_directories(${CMAKE_SOURCE_DIR})

find_package(CAF 0.17.6 REQUIRED COMPONENTS core)
find_package(Protobuf REQUIRED)
find_package(OpenSSL REQUIRED)
find_package(fmt REQUIRED)
find_package(spdlog REQUIRED)
find_package(nlohmann_json REQUIRED)
find_package(prometheus-cpp CONFIG REQUIRED)
find_package(utf8cpp REQUIRED)  # only headers; the name of its target differs between versions
find_package(PkgConfig REQUIRED)
pkg_check_modules(ISAL REQUIRED IMPORTED_TARGET libisal)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
pkg_check_modules(URING REQUIRED IMPORTED_TARGET liburing)
pkg_check_modules(EDIT REQUIRED IMPORTED_TARGET libedit)

include(Targets)

add_subdirectory(messages)
add_subdirectory(runtime)
add_subdirectory(metrics)
add_subdirectory(actors)
add_subdirectory(apps)
if(BUILD_TESTING)
  enable_testing()
  add_subdirectory(tests)
endif()
