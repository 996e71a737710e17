blixard_test(imports_test SOURCES descriptors_test.cpp files_test.cpp LINK blixard_imports)
blixard_test(imports_node_test SOURCES foreign_disk_test.cpp identity_test.cpp
  LINK blixard_images blixard_state blixard_consensus)
