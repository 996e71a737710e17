# The largest sizes take several seconds to set up, so the smoke tests leave them out.
blixard_bench(state_bench SOURCES state_bench.cpp LINK blixard_state blixard_storage SMOKE -1000000)
blixard_bench(events_bench SOURCES events_bench.cpp LINK blixard_state SMOKE -120000)
blixard_bench(failover_bench SOURCES failover_bench.cpp LINK blixard_consensus blixard_state SMOKE -10000)
blixard_bench(policy_bench SOURCES policy_bench.cpp LINK blixard_consensus blixard_state SMOKE -10000)
blixard_bench(site_plan_bench SOURCES site_plan_bench.cpp LINK blixard_cli blixard_state SMOKE -2000)
