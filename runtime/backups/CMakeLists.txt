# Stores backups on a target with restic; see README.md.
blixard_library(backups LINK blixard_backup_archive blixard_base blixard_messages blixard_proto)
target_link_libraries(blixard_backups PRIVATE nlohmann_json::nlohmann_json)
blixard_subdirectories()
