# The I/O side of the command line: the shell, consoles, JSON lines, and the driver that runs tasks.
blixard_library(shell LINK blixard_cli blixard_base blixard_messages blixard_proto)
target_link_libraries(blixard_shell PRIVATE nlohmann_json::nlohmann_json PkgConfig::EDIT crypt)
