# The command line: pure grammar and formatting.
blixard_library(cli
  LINK blixard_backup_archive blixard_base blixard_calendar blixard_imports blixard_messages blixard_proto blixard_tls)
# The parser that cloud-init's is made after.
pkg_check_modules(YAML REQUIRED IMPORTED_TARGET yaml-0.1)
target_link_libraries(blixard_cli PRIVATE nlohmann_json::nlohmann_json PkgConfig::YAML)
blixard_subdirectories()
