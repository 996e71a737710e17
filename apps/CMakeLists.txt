add_custom_target(blixard_version_source BYPRODUCTS version.cpp COMMENT "Checking the version" VERBATIM
  COMMAND ${CMAKE_COMMAND} -DOUTPUT=version.cpp -DRELEASE=${PROJECT_VERSION}
    -DPROFILE=$<IF:$<CONFIG:Debug>,Debug,${BLIXARD_PROFILE}> -P ${CMAKE_CURRENT_SOURCE_DIR}/version.cmake)
add_library(blixard_version STATIC ${CMAKE_CURRENT_BINARY_DIR}/version.cpp)
add_dependencies(blixard_version blixard_version_source)

# The programs. blixard_cli_programs holds the subcommands that do not run a node.
blixard_library(cli_programs HOT histogram.cpp load.cpp
  SOURCES cli/*.cpp
  LINK blixard_api blixard_state blixard_stats blixard_client blixard_shell blixard_base blixard_version blixard_proto)
target_link_libraries(blixard_cli_programs PRIVATE nlohmann_json::nlohmann_json)

add_subdirectory(page)

set(BLIXARD_UNIT_BYTES 130000)  # CAF's templates are slow to compile
blixard_library(node
  LINK blixard_cli_programs blixard_actors blixard_storage blixard_vm blixard_network blixard_page blixard_proto)
add_executable(blixard ${BLIXARD_EMPTY_SOURCE})  # main() is in blixard_node
set(hot actors raft consensus net routing storage state cache client cli_programs replication disks guard metrics base
  messages proto)
list(TRANSFORM hot PREPEND blixard_)
blixard_link_hot_first(blixard ${hot})
target_link_libraries(blixard PRIVATE blixard_node)

add_subdirectory(package)
add_subdirectory(raftlab)
