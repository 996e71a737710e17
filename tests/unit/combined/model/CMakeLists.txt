# Compares the tables of VM settings and operations with what the CLI, the API and the state machine do.
blixard_test(model_test LINK blixard_api blixard_cli blixard_model blixard_state blixard_consensus blixard_replication
  blixard_backups blixard_backup_archive blixard_network)
target_compile_definitions(model_test PRIVATE RESTORE_PAGE="${CMAKE_SOURCE_DIR}/apps/manual/how-to/restore.md")
