# A billion checks take about ten seconds, so the smoke test leaves them out.
blixard_bench(status_page_bench SOURCES status_page_bench.cpp LINK blixard_base SMOKE -iterations)
