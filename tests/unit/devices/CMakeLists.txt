# CDs, limits and devices of hosts, from the state to QEMU's command line.
blixard_test(devices_test SOURCES node_test.cpp state_test.cpp
  LINK blixard_state blixard_consensus blixard_vm blixard_images)
