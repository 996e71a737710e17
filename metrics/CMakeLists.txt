# prometheus-cpp for its data model and its text format; the HTTP side is our own (README.md says why).
blixard_library(metrics SOURCES exposer.cpp instruments.cpp process.cpp registry.cpp
  TOGETHER "exposer.cpp instruments.cpp process.cpp registry.cpp"
  LINK blixard_messages prometheus-cpp::core)
target_link_libraries(blixard_metrics PRIVATE nlohmann_json::nlohmann_json)
