# Byte streams (plain and TLS), certificates and tokens. Clients link this library too.
blixard_library(tls SOURCES authority.cpp byte_stream.cpp tls_*.cpp token.cpp
  LINK blixard_base blixard_messages OpenSSL::SSL)
# Peer addresses and handshake rules. Free of I/O, so the cluster simulation can use them too.
blixard_library(peers SOURCES address.cpp handshake.cpp LINK blixard_tls blixard_base blixard_messages blixard_proto)
blixard_library(net HOT *.cpp
  LINK blixard_peers blixard_tls blixard_routing blixard_base blixard_messages blixard_proto PkgConfig::ZSTD)
blixard_subdirectories()
