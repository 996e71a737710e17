blixard_library(routing SOURCES admission.cpp buffer_pool.cpp peer_keys.cpp supersede_index.cpp
  LINK blixard_messages)
