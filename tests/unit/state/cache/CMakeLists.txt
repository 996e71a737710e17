blixard_test(cache_test LINK blixard_cache)
