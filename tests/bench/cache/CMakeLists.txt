# Creating a million VMs takes several seconds, so the smoke test leaves that size out.
blixard_bench(cache_bench SOURCES cache_bench.cpp LINK blixard_cache SMOKE -1000000)
