foreach(name firewall_bench network_bench)
  blixard_bench(${name} SOURCES ${name}.cpp
    LINK blixard_cli blixard_network blixard_state blixard_consensus blixard_vm GTest::gmock GTest::gtest)
endforeach()
