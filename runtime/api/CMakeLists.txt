# The HTTP server for the API and the web UI.
blixard_library(api LINK blixard_shell blixard_cli blixard_model blixard_net blixard_base blixard_messages blixard_proto)
target_link_libraries(blixard_api PRIVATE nlohmann_json::nlohmann_json)
