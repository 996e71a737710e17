# What a node does around its Raft core, see README.md.
blixard_library(consensus HOT disk_writer.cpp entry_pace.cpp member.cpp outbox.cpp reads.cpp replica.cpp
  LINK blixard_calendar blixard_messages blixard_proto blixard_raft blixard_state blixard_storage)
