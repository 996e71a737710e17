# The pure logic of disk replication and live migration; see README.md.
blixard_library(replication HOT *.cpp LINK blixard_messages blixard_proto)
