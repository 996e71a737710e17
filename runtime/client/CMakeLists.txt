blixard_library(client HOT *.cpp LINK blixard_tls blixard_base blixard_messages blixard_proto)
