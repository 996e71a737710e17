# End-to-end benchmarks. The comparison with etcd needs gRPC for its load generator; without it, compare.py exits with
# 77, which ctest counts as skipped. gRPC is not located with pkg-config, which takes 20 s to resolve Abseil.
find_library(GRPC_CPP_LIBRARY grpc++)
find_program(GRPC_CPP_PLUGIN grpc_cpp_plugin)
set(etcd_load none)
if(GRPC_CPP_LIBRARY AND GRPC_CPP_PLUGIN)
  set(stem ${CMAKE_CURRENT_BINARY_DIR}/etcd_kv)
  add_custom_command(OUTPUT ${stem}.pb.cc ${stem}.pb.h ${stem}.grpc.pb.cc ${stem}.grpc.pb.h
    COMMAND protobuf::protoc --cpp_out=${CMAKE_CURRENT_BINARY_DIR}
      --grpc_out=${CMAKE_CURRENT_BINARY_DIR} --plugin=protoc-gen-grpc=${GRPC_CPP_PLUGIN}
      -I ${CMAKE_CURRENT_SOURCE_DIR} etcd_kv.proto
    DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/etcd_kv.proto)
  add_library(etcd_kv_proto STATIC ${stem}.pb.cc ${stem}.grpc.pb.cc)
  target_include_directories(etcd_kv_proto SYSTEM PUBLIC ${CMAKE_CURRENT_BINARY_DIR})
  target_compile_options(etcd_kv_proto PRIVATE -w)
  target_link_libraries(etcd_kv_proto PUBLIC protobuf::libprotobuf ${GRPC_CPP_LIBRARY} grpc gpr absl_synchronization)
  add_executable(etcd_load etcd_load.cpp ${CMAKE_SOURCE_DIR}/apps/cli/histogram.cpp)
  target_link_libraries(etcd_load PRIVATE etcd_kv_proto nlohmann_json::nlohmann_json)
  target_compile_options(etcd_load PRIVATE -Wno-cpp)  # Debian's Abseil includes <ciso646>
  set(etcd_load $<TARGET_FILE:etcd_load>)
endif()

add_executable(put_floor floor.cpp ${CMAKE_SOURCE_DIR}/apps/cli/histogram.cpp)
target_link_libraries(put_floor PRIVATE nlohmann_json::nlohmann_json)

# Static, because it runs in a guest without shared libraries.
add_executable(guest_disk guest_disk.cpp)
target_link_options(guest_disk PRIVATE -static)
add_dependencies(guest_disk blixard)  # so that `tests/bench/all` also builds the program under test

# A boot image, so none of the project's compiler options apply.
add_custom_command(OUTPUT bare_guest.bin
  COMMAND ${CMAKE_CXX_COMPILER} -std=c++23 -m32 -march=i686 -O2 -Wall -ffreestanding -fno-pic -fno-exceptions
    -fno-stack-protector -fcf-protection=none -c ${CMAKE_CURRENT_SOURCE_DIR}/bare_guest.cpp -o bare_guest.o
  COMMAND ld -m elf_i386 -T ${CMAKE_CURRENT_SOURCE_DIR}/bare_guest.ld bare_guest.o -o bare_guest.bin
  DEPENDS bare_guest.cpp bare_guest.ld VERBATIM)
add_custom_target(bare_guest ALL DEPENDS bare_guest.bin)

add_executable(scheduler_settings scheduler.cpp ${CMAKE_SOURCE_DIR}/apps/cli/histogram.cpp)
target_link_libraries(scheduler_settings PRIVATE CAF::core)
blixard_add_test(bench_scheduler_smoke FULL COMMAND scheduler_settings --smoke)

blixard_claim(compare_test compare_test.py)
blixard_add_test(bench_compare_test FULL COMMAND ${Python3_EXECUTABLE} ${compare_test})
blixard_claim(write_results_test write_results_test.py)
blixard_add_test(bench_write_results_test FULL COMMAND ${Python3_EXECUTABLE} ${write_results_test})

# smoke(NAME [argument...]): declares a test that checks that the benchmark NAME.py works, regardless of its results.
function(smoke name)
  blixard_add_test(bench_${name}_smoke FULL
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}.py --bin $<TARGET_FILE:blixard> ${ARGN} --smoke)
endfunction()
set(floor --floor $<TARGET_FILE:put_floor>)
set(guest --guest $<TARGET_FILE:guest_disk>)
smoke(compare --etcd-load ${etcd_load} ${floor})
smoke(against_raft ${floor})
smoke(availability ${floor})
smoke(forwarding ${floor})
smoke(against_ceph --guest ${CMAKE_CURRENT_BINARY_DIR}/bare_guest.bin)
smoke(distant_replica --guest ${CMAKE_CURRENT_BINARY_DIR}/bare_guest.bin)
smoke(disks ${guest} ${floor})
smoke(backups ${guest})
smoke(standby)
smoke(large_index)
smoke(limits ${guest})
smoke(rebuilds ${guest})
foreach(name against_release beside_lists catching_up cluster_size events http_api images imports large_snapshot
    long_lists many_nodes many_viewers many_vms migrations network nomad permissions screen stacks suspend
    terraform_plan warm web_ui)
  smoke(${name})
endforeach()
