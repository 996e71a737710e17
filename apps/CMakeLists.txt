# The programs. blixard_cli holds what needs no node.
blixard_library(cli
  SOURCES args.cpp bench_kv.cpp complete.cpp ctl.cpp histogram.cpp load.cpp login.cpp repl.cpp script.cpp texts.cpp
    way_in.cpp
  TOGETHER "args.cpp bench_kv.cpp complete.cpp histogram.cpp load.cpp login.cpp script.cpp texts.cpp way_in.cpp"
  LINK blixard_api blixard_client blixard_shell blixard_base)
target_compile_definitions(blixard_cli PUBLIC BLIXARD_VERSION="${PROJECT_VERSION}")
target_link_libraries(blixard_cli PRIVATE nlohmann_json::nlohmann_json)

add_subdirectory(page)

# A library, so that a second program with fault points compiles anew only what knows of them.
blixard_library(node
  SOURCES core_config.cpp init.cpp join.cpp member_search.cpp node.cpp node_backups.cpp node_check.cpp node_disk.cpp node_http.cpp node_images.cpp
    node_metrics.cpp node_network.cpp node_process.cpp node_ready.cpp node_self.cpp node_stop.cpp node_tls.cpp node_vms.cpp recover.cpp restore.cpp
    restore_source.cpp setup.cpp succession.cpp whereabouts.cpp
  TOGETHER
    "core_config.cpp member_search.cpp node_backups.cpp node_disk.cpp node_images.cpp node_metrics.cpp node_network.cpp
     node_self.cpp node_stop.cpp restore.cpp restore_source.cpp whereabouts.cpp"
    "node_check.cpp node_http.cpp node_process.cpp node_ready.cpp node_tls.cpp node_vms.cpp recover.cpp"
    "init.cpp join.cpp setup.cpp"
  LINK blixard_cli blixard_actors blixard_storage blixard_vm blixard_network blixard_page)
add_executable(blixard main.cpp)
target_link_libraries(blixard PRIVATE blixard_node)
add_subdirectory(package)

if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/raftlab/CMakeLists.txt)
  add_subdirectory(raftlab)
endif()
