blixard_bench(figures_bench SOURCES figures_bench.cpp LINK blixard_figures blixard_vm SMOKE vms:3/)
