# VMs that go by themselves: the state's rules, the leader's count, a node's report, the commands.
blixard_test(jobs_test SOURCES rules_test.cpp ends_test.cpp
  LINK blixard_state blixard_consensus blixard_vm blixard_repl nlohmann_json::nlohmann_json)
