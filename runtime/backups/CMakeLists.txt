# Backups on a target, by the program restic.
file(GLOB sources RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS *.cpp)
blixard_library(backups
  SOURCES ${sources}
  TOGETHER "catalog.cpp restic.cpp store.cpp trouble.cpp" "errands.cpp run.cpp service.cpp"
  LINK blixard_repl blixard_base blixard_messages blixard_proto)
target_link_libraries(blixard_backups PRIVATE nlohmann_json::nlohmann_json)
