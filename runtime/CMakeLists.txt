blixard_subdirectories()
