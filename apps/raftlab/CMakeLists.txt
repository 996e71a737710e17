# raftlab drives the Raft core over standard input and output. It links the same library as the node.
blixard_library(raftlab SOURCES json.cpp lab*.cpp LINK blixard_raft blixard_base nlohmann_json::nlohmann_json)
add_executable(raftlab main.cpp)
target_link_libraries(raftlab PRIVATE blixard_raftlab)
