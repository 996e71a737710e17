file(GLOB sources RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS *.cpp)
# Pure, and small: the simulator links it, too.
list(REMOVE_ITEM sources own_tasks.cpp)
blixard_library(own_tasks SOURCES own_tasks.cpp LINK blixard_messages blixard_proto)
blixard_library(images
  SOURCES ${sources}
  TOGETHER
    "examine.cpp fetch.cpp files.cpp job_tasks.cpp jobs.cpp piece.cpp stock.cpp task_board.cpp
     unplaced.cpp"
    "boot_watch.cpp job_restore.cpp"
    "foreign_disk.cpp job_import.cpp"
  LINK blixard_backups blixard_imports blixard_own_tasks blixard_words blixard_vm blixard_client blixard_base blixard_messages blixard_proto OpenSSL::Crypto)
target_link_libraries(blixard_images PRIVATE nlohmann_json::nlohmann_json)
