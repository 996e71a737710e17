blixard_library(vm
  LINK blixard_guard blixard_base blixard_disks blixard_stats blixard_clone_tool blixard_messages blixard_proto
    blixard_describe blixard_formats nlohmann_json::nlohmann_json)
blixard_subdirectories()
