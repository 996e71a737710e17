# Fuzz targets (libFuzzer) for decoders; README.md lists what each one checks. They are built only in the asan
# profile, because they need clang and a fuzzer finds little without sanitizers. In the other profiles, their sources
# form a library that is not built by default, so that scripts/tidy checks them.
set(fuzzable OFF)
if(BLIXARD_PROFILE STREQUAL asan)
  set(fuzzable ON)
endif()

if(fuzzable)
  add_library(blixard_fuzz STATIC fuzz.cpp)
  blixard_precompile(blixard_fuzz_pch OPTIONS -fsanitize=fuzzer-no-link)
else()
  add_library(blixard_fuzz OBJECT EXCLUDE_FROM_ALL fuzz.cpp)
  blixard_use_precompiled(blixard_fuzz)
endif()

# blixard_fuzz(NAME DECODER PATTERN ... [ALONE FILE ...] LINK lib ... RUNS n) builds NAME_fuzz.cpp. The decoder's
# sources are compiled again with coverage instrumentation: the DECODER files as one translation unit, and each ALONE
# file separately. Everything else is linked unchanged. Every profile checks that the sources exist, so that a renamed
# file is noticed without an asan build.
function(blixard_fuzz name)
  cmake_parse_arguments(arg "" "RUNS" "DECODER;ALONE;LINK" ${ARGN})
  set(decoder "#pragma GCC diagnostic ignored \"-Wshadow\"\n")
  foreach(pattern ${arg_DECODER})
    file(GLOB found RELATIVE ${CMAKE_SOURCE_DIR} CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/${pattern})
    if(NOT found)
      message(FATAL_ERROR "fuzz_${name}: there is no ${pattern}")
    endif()
    list(TRANSFORM found REPLACE "(.+)" "#include \"\\1\"\n")
    string(APPEND decoder ${found})
  endforeach()
  list(TRANSFORM arg_ALONE PREPEND ${CMAKE_SOURCE_DIR}/ REGEX "^[^/]")
  foreach(file IN LISTS arg_ALONE)
    if(NOT EXISTS ${file})
      message(FATAL_ERROR "fuzz_${name}: there is no ${file}")
    endif()
  endforeach()
  blixard_claim(target ${name}_fuzz.cpp)
  if(NOT fuzzable)
    target_sources(blixard_fuzz PRIVATE ${target})
    target_link_libraries(blixard_fuzz PRIVATE ${arg_LINK})
    return()
  endif()
  file(CONFIGURE OUTPUT with_${name}.cpp CONTENT "${decoder}" @ONLY)
  add_executable(fuzz_${name} ${target} ${CMAKE_CURRENT_BINARY_DIR}/with_${name}.cpp ${arg_ALONE})
  target_compile_options(fuzz_${name} PRIVATE -fsanitize=fuzzer-no-link)
  # A library object can define the decoder together with other code that is needed. The first definition wins.
  target_link_options(fuzz_${name} PRIVATE -fsanitize=fuzzer -Wl,--allow-multiple-definition)
  target_link_libraries(fuzz_${name} PRIVATE blixard_fuzz ${arg_LINK} blixard_proto)
  blixard_use_precompiled(fuzz_${name} blixard_fuzz_pch)
  # A fixed seed and number of runs make a failure reproducible everywhere.
  blixard_add_test(fuzz_${name} FULL COMMAND fuzz_${name} -seed=1 -runs=${arg_RUNS} -max_len=4096 -timeout=20
    -rss_limit_mb=2048 -verbosity=0 -artifact_prefix=${name}-)
endfunction()

set(raft runtime/consensus/raft/codec.cpp runtime/consensus/raft/confchange.cpp runtime/consensus/raft/wire.cpp)
set(core runtime/consensus/raft/core*.cpp runtime/consensus/raft/log.cpp runtime/consensus/raft/tracker.cpp)
# The whole state library, grouped into the same translation units.
get_target_property(state blixard_state SOURCES)

blixard_fuzz(frames DECODER messages/frame.cpp runtime/net/io/frame_reader.cpp LINK blixard_net RUNS 5000)
blixard_fuzz(hello DECODER runtime/net/transport/handshake.cpp LINK blixard_net RUNS 8000)
blixard_fuzz(nbd DECODER runtime/disks/io/nbd.cpp LINK blixard_disks RUNS 3000)
blixard_fuzz(raft_message DECODER ${raft} LINK blixard_raft blixard_proto RUNS 8000)
blixard_fuzz(command ALONE ${state} LINK blixard_state RUNS 300)
blixard_fuzz(state_snapshot DECODER runtime/state/tables/snapshot.cpp runtime/state/core/inventory.cpp
  runtime/state/tables/sessions.cpp LINK blixard_state RUNS 3000)
blixard_fuzz(wal DECODER runtime/consensus/storage/format.cpp runtime/consensus/storage/log_reader.cpp
  runtime/consensus/storage/store.cpp LINK blixard_storage RUNS 800)
blixard_fuzz(meta DECODER runtime/consensus/storage/meta.cpp LINK blixard_storage RUNS 5000)
blixard_fuzz(snapshot_file DECODER runtime/consensus/storage/snapshots.cpp LINK blixard_storage RUNS 4000)
blixard_fuzz(command_line DECODER runtime/cli/core/build.cpp runtime/cli/core/complete.cpp
  runtime/cli/core/parse.cpp runtime/cli/core/words.cpp LINK blixard_cli RUNS 4000)
blixard_fuzz(json_lines DECODER runtime/cli/shell/jsonl.cpp runtime/cli/core/task.cpp runtime/cli/core/parse.cpp
  LINK blixard_shell nlohmann_json::nlohmann_json RUNS 300)
blixard_fuzz(config DECODER runtime/base/config/config.cpp runtime/base/config/flags.cpp
  runtime/base/config/settings.cpp LINK blixard_base tomlplusplus RUNS 1000)
blixard_fuzz(units DECODER runtime/base/text/endpoint.cpp runtime/base/faults/fault.cpp runtime/base/text/units.cpp
  LINK blixard_base RUNS 20000)
blixard_fuzz(http DECODER messages/http.cpp LINK blixard_messages RUNS 20000)
blixard_fuzz(api DECODER runtime/api/routes.cpp runtime/api/caller.cpp runtime/api/transport/websocket.cpp
  LINK blixard_api nlohmann_json::nlohmann_json RUNS 3000)
blixard_fuzz(descriptor DECODER runtime/imports/description.cpp runtime/imports/libvirt.cpp runtime/imports/ovf.cpp
  runtime/imports/proxmox.cpp runtime/imports/text.cpp runtime/imports/vmx.cpp runtime/imports/xml.cpp
  runtime/imports/disk_format.cpp runtime/imports/efi_loader.cpp runtime/imports/tar.cpp runtime/formats/partitions.cpp
  LINK blixard_imports RUNS 2000)
blixard_fuzz(disk_formats DECODER runtime/formats/*.cpp runtime/imports/disk_format.cpp runtime/imports/tar.cpp
  runtime/vm/qemu/firmware.cpp LINK blixard_imports RUNS 10000)
blixard_fuzz(backup_archive DECODER runtime/cli/commands/data/backup_archive.cpp runtime/formats/qcow2.cpp
  runtime/formats/tar_header.cpp LINK blixard_cli RUNS 3000)
blixard_fuzz(manifest DECODER runtime/backups/archive/manifest.cpp runtime/backups/layers/layer.cpp
  runtime/backups/restore/layer_reader.cpp LINK blixard_backups RUNS 2000)
blixard_fuzz(stack_file DECODER runtime/cli/commands/stacks/stack_file.cpp runtime/cli/commands/stacks/yaml.cpp
  runtime/cli/core/braces.cpp LINK blixard_cli RUNS 1000)
blixard_fuzz(replica_message DECODER runtime/disks/io/wire.cpp runtime/disks/io/message_stream.cpp
  runtime/disks/io/replica_server.cpp runtime/disks/replication/range_set.cpp
  ALONE runtime/disks/files/change_file.cpp LINK blixard_disks RUNS 1000)
blixard_fuzz(qmp DECODER runtime/guard/shared/qmp.cpp LINK blixard_guard RUNS 3000)
blixard_fuzz(dhcp DECODER runtime/network/services/dhcp.cpp LINK blixard_network RUNS 20000)
blixard_fuzz(dhcp6 DECODER runtime/network/services/dhcp6.cpp LINK blixard_network RUNS 20000)
blixard_fuzz(dns DECODER runtime/network/services/dns.cpp LINK blixard_network RUNS 20000)
blixard_fuzz(vm_record DECODER runtime/guard/shared/record.cpp LINK blixard_guard RUNS 5000)
blixard_fuzz(raftlab DECODER apps/raftlab/json.cpp apps/raftlab/lab.cpp apps/raftlab/lab_unit.cpp
  ${core} ${raft} LINK blixard_raftlab RUNS 500)
if(fuzzable)
  target_compile_definitions(fuzz_config PRIVATE TOML_HEADER_ONLY=0 TOML_SHARED_LIB=1)
  target_include_directories(fuzz_command SYSTEM PRIVATE ${XXHASH_INCLUDE_DIR})
  target_include_directories(fuzz_state_snapshot SYSTEM PRIVATE ${XXHASH_INCLUDE_DIR})
endif()
