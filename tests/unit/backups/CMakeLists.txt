blixard_test(backups_test SOURCES target_test.cpp run_test.cpp LINK blixard_backups)
