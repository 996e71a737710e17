blixard_test(routing_test LINK blixard_routing)
