# Apart from apps/ (which assembles the node) and tests/, this is the only directory that includes CAF.
set(BLIXARD_UNIT_BYTES 130000)  # CAF's templates are slow to compile
blixard_library(actors HOT frames.cpp router.cpp
  LINK blixard_messages blixard_proto blixard_base blixard_raft blixard_consensus blixard_storage blixard_state
    blixard_routing blixard_cache blixard_client blixard_net blixard_network blixard_vm blixard_backups blixard_images
    blixard_cli blixard_shell blixard_maintenance blixard_notifications blixard_sso blixard_metrics
    CAF::core spdlog::spdlog fmt::fmt)
