find_package(GTest REQUIRED)
find_package(benchmark REQUIRED)
include(Tests)
blixard_precompile(blixard_test_pch HEADERS <gtest/gtest.h> <gmock/gmock.h> OPTIONS -O0 LINK GTest::gmock GTest::gtest)
# Counts allocations and mutex locks, for the benchmarks and some tests.
add_library(blixard_bench_support STATIC bench/allocations.cpp bench/locks.cpp)
target_link_libraries(blixard_bench_support PUBLIC benchmark::benchmark ${CMAKE_DL_LIBS})

if(BLIXARD_ALL_TESTS)
  blixard_subdirectories()
  blixard_check_test_files()
else()
  foreach(directory unit actors scenarios sim tour)  # what scripts/test runs by default
    add_subdirectory(${directory})
  endforeach()
endif()
