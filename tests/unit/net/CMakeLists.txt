blixard_test(net_test LINK blixard_net)
blixard_subdirectories()
