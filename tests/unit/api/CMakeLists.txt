blixard_test(api_test SOURCES routes_test.cpp server_test.cpp service_test.cpp websocket_test.cpp
  LINK blixard_api nlohmann_json::nlohmann_json)
