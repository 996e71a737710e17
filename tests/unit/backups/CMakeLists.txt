blixard_test(backups_test LINK blixard_backups)
