# Tests of features that span several libraries.
blixard_subdirectories()
