# VM networking on a node; see README.md.
blixard_library(network
  LINK blixard_state blixard_guard blixard_net blixard_base blixard_messages blixard_proto nlohmann_json::nlohmann_json)
