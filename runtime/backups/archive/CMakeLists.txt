# The file format of a VM backup, shared by the command line and the nodes.
blixard_library(backup_archive LINK blixard_base blixard_formats blixard_messages blixard_proto)
target_link_libraries(blixard_backup_archive PRIVATE nlohmann_json::nlohmann_json)
