# What runs commands: terminals, lines of JSON, and what waits for answers.
blixard_library(shell
  SOURCES console.cpp console_link.cpp driver.cpp interruption.cpp jsonl.cpp mailbox_port.cpp raw_terminal.cpp shell.cpp terminal.cpp typed.cpp
    screen_link.cpp viewer.cpp
  TOGETHER
    "screen_link.cpp viewer.cpp"
    "console.cpp console_link.cpp driver.cpp interruption.cpp jsonl.cpp mailbox_port.cpp typed.cpp"
    "raw_terminal.cpp shell.cpp terminal.cpp"
  LINK
    blixard_repl
    blixard_base
    blixard_messages
    blixard_proto)
target_link_libraries(blixard_shell PRIVATE nlohmann_json::nlohmann_json PkgConfig::EDIT)
