blixard_test(routing_test
  SOURCES admission_test.cpp asker_turns_test.cpp buffer_pool_test.cpp inbound_budget_test.cpp lanes_test.cpp open_requests_test.cpp peer_keys_test.cpp supersede_index_test.cpp
  LINK blixard_routing)
