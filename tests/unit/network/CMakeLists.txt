blixard_test(network_test LINK blixard_network)
