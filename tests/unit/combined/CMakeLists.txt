# Features whose tests span several libraries.
blixard_subdirectories()
