# There is one test directory for each directory of the product.
blixard_subdirectories()
