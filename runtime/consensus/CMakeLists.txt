# What a node does around its Raft core, see README.md.
blixard_library(consensus HOT disk_writer.cpp proposal_throttle.cpp member.cpp outbox.cpp reads.cpp state_replica.cpp
  LINK blixard_calendar blixard_messages blixard_proto blixard_raft blixard_state blixard_storage)
blixard_subdirectories()
