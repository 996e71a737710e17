# CDs, limits and devices of hosts, from the state to QEMU's command line.
blixard_test(devices_test LINK blixard_state blixard_consensus blixard_vm blixard_images)
