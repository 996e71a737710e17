# The transport for disk replication: the relay in the guard, and the replica server in the node.
blixard_library(disks HOT *.cpp
  LINK blixard_replication blixard_net blixard_storage blixard_base blixard_messages nlohmann_json::nlohmann_json
    blixard_proto PkgConfig::URING)
blixard_subdirectories()
