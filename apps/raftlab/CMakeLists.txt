# The Raft core on standard input and output: the very library that the node ships.
blixard_library(raftlab SOURCES json.cpp lab*.cpp LINK blixard_raft blixard_base nlohmann_json::nlohmann_json)
add_executable(raftlab main.cpp)
target_link_libraries(raftlab PRIVATE blixard_raftlab)
