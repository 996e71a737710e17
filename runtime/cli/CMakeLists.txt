# The command line: grammar, requests and output formatting.
blixard_library(cli
  LINK blixard_describe blixard_backup_archive blixard_base blixard_calendar blixard_formats blixard_imports blixard_messages
    blixard_model blixard_proto blixard_stats blixard_tls)
# libyaml parses YAML in the same way as cloud-init's parser.
pkg_check_modules(YAML REQUIRED IMPORTED_TARGET yaml-0.1)
pkg_check_modules(ZLIB REQUIRED IMPORTED_TARGET zlib)
target_link_libraries(blixard_cli PRIVATE nlohmann_json::nlohmann_json PkgConfig::YAML PkgConfig::ZLIB)
blixard_subdirectories()
