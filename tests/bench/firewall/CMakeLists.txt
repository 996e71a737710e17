blixard_bench(firewall_bench SOURCES firewall_bench.cpp
  LINK blixard_cli blixard_network blixard_state blixard_consensus blixard_vm GTest::gmock GTest::gtest)
