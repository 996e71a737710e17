# What a node does around its Raft core, see README.md.
file(GLOB sources RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS *.cpp)
blixard_library(consensus
  SOURCES ${sources}
  TOGETHER
    "copy_requests.cpp disk_writer.cpp duties.cpp electorate.cpp entry_pace.cpp founding.cpp member.cpp
     membership.cpp opening.cpp outbox.cpp own_lease.cpp place_command.cpp place_requests.cpp"
    "drain_requests.cpp policy_requests.cpp reads.cpp registration.cpp remains.cpp snapshots.cpp start_order.cpp upkeep_requests.cpp"
  LINK blixard_calendar blixard_messages blixard_proto blixard_raft blixard_state blixard_storage)
