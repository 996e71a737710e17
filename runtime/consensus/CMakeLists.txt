# The cluster member that drives the Raft core. See README.md.
blixard_library(consensus HOT disk_writer.cpp proposal_throttle.cpp member.cpp outbox.cpp put_packer.cpp reads.cpp
  state_replica.cpp LINK blixard_calendar blixard_messages blixard_proto blixard_raft blixard_state blixard_storage)
blixard_subdirectories()
