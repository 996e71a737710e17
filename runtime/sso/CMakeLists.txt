blixard_library(sso LINK blixard_base blixard_messages blixard_proto)
pkg_check_modules(CJOSE REQUIRED IMPORTED_TARGET cjose)
target_link_libraries(blixard_sso PRIVATE nlohmann_json::nlohmann_json PkgConfig::CJOSE)
