# prometheus-cpp for its data model and its text format; the HTTP side is our own (README.md says why).
blixard_library(metrics HOT instruments.cpp LINK blixard_messages prometheus-cpp::core)
target_link_libraries(blixard_metrics PRIVATE nlohmann_json::nlohmann_json)
