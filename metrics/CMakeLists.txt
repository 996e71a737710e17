# prometheus-cpp provides the data model and the text format. Its HTTP server is not used (see README.md).
blixard_library(metrics HOT instruments.cpp LINK blixard_messages prometheus-cpp::core)
target_link_libraries(blixard_metrics PRIVATE nlohmann_json::nlohmann_json)
