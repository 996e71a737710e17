# What runs commands: terminals, lines of JSON, and what waits for answers.
blixard_library(shell LINK blixard_cli blixard_base blixard_messages blixard_proto)
target_link_libraries(blixard_shell PRIVATE nlohmann_json::nlohmann_json PkgConfig::EDIT)
