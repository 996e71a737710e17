blixard_test(consensus_test LINK blixard_consensus blixard_state blixard_raft blixard_storage)
target_compile_definitions(consensus_test PRIVATE BLIXARD_SOURCES="${CMAKE_SOURCE_DIR}")
blixard_subdirectories()
