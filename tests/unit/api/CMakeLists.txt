blixard_test(api_test LINK blixard_api)
