# Stores backups on a target with restic; see README.md.
blixard_library(backups
  LINK blixard_backup_archive blixard_base blixard_describe blixard_disks blixard_formats
       blixard_messages blixard_proto)
target_link_libraries(blixard_backups PRIVATE nlohmann_json::nlohmann_json)

# Each backup contains unpack.py, so the program embeds it.
file(READ layers/unpack.py script)
file(CONFIGURE OUTPUT unpack_script.cpp @ONLY CONTENT [[
#include "runtime/backups/layers/layer.hpp"
std::string_view blixard::backups::unpack_script() { return R"script(@script@)script"; }
]])
target_sources(blixard_backups PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/unpack_script.cpp)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS layers/unpack.py)
blixard_subdirectories()
