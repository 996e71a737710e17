blixard_test(consensus_test SOURCES drain_test.cpp duties_test.cpp electorate_test.cpp entry_pace_test.cpp own_lease_test.cpp registration_test.cpp
  replica_test.cpp ALONE drain_test.cpp entry_pace_test.cpp own_lease_test.cpp
  LINK blixard_consensus LABELS unit)
blixard_test(consensus_policies_test SOURCES policies_test.cpp retention_test.cpp LINK blixard_consensus LABELS unit)
target_compile_definitions(consensus_policies_test PRIVATE BLIXARD_SOURCES="${CMAKE_SOURCE_DIR}")
