blixard_library(routing HOT *.cpp LINK blixard_messages)
