# What the relay of a VM's writes decides: pure, see README.md.
blixard_library(replication HOT *.cpp LINK blixard_messages blixard_proto)
