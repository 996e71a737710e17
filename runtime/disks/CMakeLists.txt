# What carries a guest's writes to the copies of its disks: the guard's end and the receiving one.
blixard_library(disks HOT *.cpp
  LINK blixard_replication blixard_net blixard_storage blixard_base blixard_messages nlohmann_json::nlohmann_json
    blixard_proto)
blixard_subdirectories()
