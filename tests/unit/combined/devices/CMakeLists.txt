# Tests CPU models, CD drives, I/O limits and passthrough, from the replicated state to QEMU's command line.
blixard_test(devices_test LINK blixard_state blixard_consensus blixard_vm blixard_images)
