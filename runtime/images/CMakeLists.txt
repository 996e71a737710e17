# Pure, and small: the simulator links it, too.
blixard_library(own_tasks SOURCES own_tasks.cpp LINK blixard_messages blixard_proto)
blixard_library(images
  LINK blixard_backups blixard_imports blixard_own_tasks blixard_words blixard_vm blixard_client blixard_base
    blixard_messages blixard_proto OpenSSL::Crypto)
target_link_libraries(blixard_images PRIVATE nlohmann_json::nlohmann_json)
