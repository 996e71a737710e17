blixard_library(cache HOT *.cpp LINK blixard_state blixard_proto)
