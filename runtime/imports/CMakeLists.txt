blixard_library(imports LINK blixard_base blixard_messages)
pkg_check_modules(PUGIXML REQUIRED IMPORTED_TARGET pugixml)
target_link_libraries(blixard_imports PUBLIC PkgConfig::PUGIXML)
