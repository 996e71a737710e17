# Microbenchmarks (Google Benchmark). Each measures a conventional implementation and Blixard's in the same run.
#
# blixard_bench(NAME SOURCES ... LINK ... [SMOKE FILTER]) declares the program NAME, which counts allocations and mutex
# locks (counted.hpp). It also declares a smoke test that runs each benchmark briefly, to keep them working. FILTER
# restricts the smoke test, to leave out benchmarks with a slow setup.
function(blixard_bench name)
  cmake_parse_arguments(arg "" "SMOKE" "SOURCES;LINK" ${ARGN})
  if(NOT arg_SMOKE)
    set(arg_SMOKE .)
  endif()
  blixard_claim(sources ${arg_SOURCES})
  add_executable(${name} ${sources})
  target_link_libraries(${name} PRIVATE ${arg_LINK} blixard_bench_support benchmark::benchmark_main)
  target_link_libraries(${name} PRIVATE blixard_proto)
  blixard_use_precompiled(${name})
  blixard_add_test(${name}_smoke FULL COMMAND ${name} --benchmark_min_time=0.001 --benchmark_filter=${arg_SMOKE})
endfunction()

blixard_subdirectories()
blixard_add_test(bench_hotpaths_smoke FULL
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/hotpaths.py ${CMAKE_BINARY_DIR} --smoke)
