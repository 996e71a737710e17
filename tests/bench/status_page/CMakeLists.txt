# A billion checks take some ten seconds: not in the smoke run.
blixard_bench(status_page_bench SOURCES status_page_bench.cpp LINK blixard_base SMOKE -iterations)
