# One folder per folder of the product.
blixard_subdirectories()
