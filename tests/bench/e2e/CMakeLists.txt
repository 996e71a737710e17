# Three nodes of Blixard against three of Debian's etcd. Without gRPC there is no load generator for
# etcd, and the comparison says so (compare.py exits with 77, which ctest counts as skipped).
# Not by pkg-config, which needs 20 s for the many parts of Abseil.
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
  add_executable(etcd_load etcd_load.cpp ${CMAKE_SOURCE_DIR}/apps/histogram.cpp)
  target_link_libraries(etcd_load PRIVATE etcd_kv_proto nlohmann_json::nlohmann_json)
  set(etcd_load $<TARGET_FILE:etcd_load>)
endif()

add_executable(put_floor floor.cpp ${CMAKE_SOURCE_DIR}/apps/histogram.cpp)
target_link_libraries(put_floor PRIVATE nlohmann_json::nlohmann_json)

add_test(NAME bench_compare_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/compare_test.py)
set_tests_properties(bench_compare_test PROPERTIES LABELS bench TIMEOUT 60)
add_test(NAME bench_e2e_smoke COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/compare.py
  --bin $<TARGET_FILE:blixard> --etcd-load ${etcd_load} --floor $<TARGET_FILE:put_floor> --smoke)
add_test(NAME bench_availability_smoke COMMAND ${Python3_EXECUTABLE}
  ${CMAKE_CURRENT_SOURCE_DIR}/availability.py --bin $<TARGET_FILE:blixard>
  --floor $<TARGET_FILE:put_floor> --smoke)
add_test(NAME bench_catching_up_smoke COMMAND ${Python3_EXECUTABLE}
  ${CMAKE_CURRENT_SOURCE_DIR}/catching_up.py --bin $<TARGET_FILE:blixard> --smoke)
add_test(NAME bench_forwarding_smoke COMMAND ${Python3_EXECUTABLE}
  ${CMAKE_CURRENT_SOURCE_DIR}/forwarding.py --bin $<TARGET_FILE:blixard>
  --floor $<TARGET_FILE:put_floor> --smoke)
add_test(NAME bench_large_snapshot_smoke COMMAND ${Python3_EXECUTABLE}
  ${CMAKE_CURRENT_SOURCE_DIR}/large_snapshot.py --bin $<TARGET_FILE:blixard> --smoke)
add_test(NAME bench_beside_lists_smoke COMMAND ${Python3_EXECUTABLE}
  ${CMAKE_CURRENT_SOURCE_DIR}/beside_lists.py --bin $<TARGET_FILE:blixard> --smoke)
add_test(NAME bench_http_api_smoke COMMAND ${Python3_EXECUTABLE}
  ${CMAKE_CURRENT_SOURCE_DIR}/http_api.py --bin $<TARGET_FILE:blixard> --smoke)
set_tests_properties(bench_http_api_smoke PROPERTIES LABELS bench TIMEOUT 300)
add_test(NAME bench_images_smoke COMMAND ${Python3_EXECUTABLE}
  ${CMAKE_CURRENT_SOURCE_DIR}/images.py --bin $<TARGET_FILE:blixard> --smoke)
# Runs in a guest that has no libraries.
if(NOT BLIXARD_SANITIZE)
  add_executable(guest_disk guest_disk.cpp)
  target_link_options(guest_disk PRIVATE -static)
  add_test(NAME bench_disks_smoke COMMAND ${Python3_EXECUTABLE}
    ${CMAKE_CURRENT_SOURCE_DIR}/disks.py --bin $<TARGET_FILE:blixard> --guest $<TARGET_FILE:guest_disk>
    --floor $<TARGET_FILE:put_floor> --smoke)
  add_test(NAME bench_backups_smoke COMMAND ${Python3_EXECUTABLE}
    ${CMAKE_CURRENT_SOURCE_DIR}/backups.py --bin $<TARGET_FILE:blixard> --guest $<TARGET_FILE:guest_disk> --smoke)
  add_test(NAME bench_moves_smoke COMMAND ${Python3_EXECUTABLE}
    ${CMAKE_CURRENT_SOURCE_DIR}/moves.py --bin $<TARGET_FILE:blixard> --smoke)
  set_tests_properties(bench_backups_smoke bench_disks_smoke bench_moves_smoke PROPERTIES LABELS bench TIMEOUT 600)
endif()
if(NOT BLIXARD_SANITIZE)
  add_test(NAME bench_rights_smoke COMMAND ${Python3_EXECUTABLE}
    ${CMAKE_CURRENT_SOURCE_DIR}/rights.py --bin $<TARGET_FILE:blixard> --smoke)
  add_test(NAME bench_events_smoke COMMAND ${Python3_EXECUTABLE}
    ${CMAKE_CURRENT_SOURCE_DIR}/events.py --bin $<TARGET_FILE:blixard> --smoke)
  set_tests_properties(bench_rights_smoke bench_events_smoke PROPERTIES LABELS bench TIMEOUT 600)
endif()
add_test(NAME bench_network_smoke COMMAND ${Python3_EXECUTABLE}
  ${CMAKE_CURRENT_SOURCE_DIR}/network.py --bin $<TARGET_FILE:blixard> --smoke)
set_tests_properties(bench_network_smoke PROPERTIES LABELS bench TIMEOUT 600 SKIP_RETURN_CODE 77)
add_test(NAME bench_suspend_smoke COMMAND ${Python3_EXECUTABLE}
  ${CMAKE_CURRENT_SOURCE_DIR}/suspend.py --bin $<TARGET_FILE:blixard> --smoke)
set_tests_properties(bench_suspend_smoke PROPERTIES LABELS bench TIMEOUT 600 SKIP_RETURN_CODE 77)
if(NOT BLIXARD_SANITIZE)
  foreach(part screen many_viewers imports warm)
    add_test(NAME bench_${part}_smoke COMMAND ${Python3_EXECUTABLE}
      ${CMAKE_CURRENT_SOURCE_DIR}/${part}.py --bin $<TARGET_FILE:blixard> --smoke)
  endforeach()
  add_test(NAME bench_limits_smoke COMMAND ${Python3_EXECUTABLE}
    ${CMAKE_CURRENT_SOURCE_DIR}/limits.py --bin $<TARGET_FILE:blixard> --guest $<TARGET_FILE:guest_disk> --smoke)
  set_tests_properties(bench_screen_smoke bench_many_viewers_smoke bench_imports_smoke bench_limits_smoke
    bench_warm_smoke PROPERTIES LABELS bench TIMEOUT 600 SKIP_RETURN_CODE 77)
endif()
add_test(NAME bench_many_nodes_smoke COMMAND ${Python3_EXECUTABLE}
  ${CMAKE_CURRENT_SOURCE_DIR}/many_nodes.py --bin $<TARGET_FILE:blixard> --smoke)
# What they ask is whether it works, not how fast: they run beside other tests.
set_tests_properties(bench_availability_smoke bench_beside_lists_smoke bench_catching_up_smoke bench_e2e_smoke
  bench_forwarding_smoke bench_images_smoke bench_large_snapshot_smoke bench_many_nodes_smoke
  PROPERTIES LABELS bench TIMEOUT 300)
set_tests_properties(bench_e2e_smoke PROPERTIES SKIP_RETURN_CODE 77)

add_executable(scheduler_settings scheduler.cpp ${CMAKE_SOURCE_DIR}/apps/histogram.cpp)
target_link_libraries(scheduler_settings PRIVATE CAF::core)
add_test(NAME bench_scheduler_smoke COMMAND scheduler_settings --smoke)
set_tests_properties(bench_scheduler_smoke PROPERTIES LABELS bench TIMEOUT 120)
