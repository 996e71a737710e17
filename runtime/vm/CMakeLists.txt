blixard_library(vm
  LINK blixard_guard blixard_base blixard_disks blixard_figures blixard_keeper blixard_messages blixard_proto
    blixard_words nlohmann_json::nlohmann_json)
