find_path(XXHASH_INCLUDE_DIR xxhash.h REQUIRED)
blixard_library(state HOT command_view.cpp hash.cpp keys.cpp machine.cpp sessions.cpp
  LINK blixard_base blixard_messages blixard_proto blixard_describe blixard_model)
target_include_directories(blixard_state SYSTEM PRIVATE ${XXHASH_INCLUDE_DIR})
blixard_subdirectories()
