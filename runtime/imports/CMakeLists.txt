file(GLOB sources RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS *.cpp)
blixard_library(imports
  SOURCES ${sources}
  TOGETHER
    "description.cpp libvirt.cpp ovf.cpp proxmox.cpp text.cpp vmx.cpp xml.cpp"
    "disk_format.cpp efi_loader.cpp shelf.cpp source.cpp swtpm_state.cpp tar.cpp"
  LINK blixard_base blixard_messages)
pkg_check_modules(PUGIXML REQUIRED IMPORTED_TARGET pugixml)
target_link_libraries(blixard_imports PUBLIC PkgConfig::PUGIXML)
