# A separate small library without I/O, because the simulator also links it.
blixard_library(local_tasks SOURCES local_tasks.cpp LINK blixard_messages blixard_proto)
blixard_library(images
  LINK blixard_backups blixard_imports blixard_local_tasks blixard_describe blixard_vm blixard_client blixard_base
    blixard_formats blixard_messages blixard_model blixard_ntfs_plugin blixard_proto OpenSSL::Crypto)
target_link_libraries(blixard_images PRIVATE nlohmann_json::nlohmann_json)
blixard_subdirectories()
