blixard_bench(stats_bench SOURCES stats_bench.cpp LINK blixard_stats blixard_vm SMOKE vms:3/)
