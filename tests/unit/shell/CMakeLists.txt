blixard_test(shell_test SOURCES console_test.cpp jsonl_test.cpp shell_test.cpp
  LINK blixard_shell nlohmann_json::nlohmann_json)
blixard_test(shell_screen_test SOURCES screen_link_test.cpp LINK blixard_shell)
