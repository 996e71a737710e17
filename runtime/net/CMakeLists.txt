# Streams of bytes, with TLS or without, and the certificates: also for clients.
blixard_library(tls SOURCES authority.cpp byte_stream.cpp tls_*.cpp token.cpp
  LINK blixard_base blixard_messages OpenSSL::SSL)
# Who is on the other side, and where. Pure: the simulation of whole nodes has it, too.
blixard_library(peers SOURCES address.cpp handshake.cpp LINK blixard_tls blixard_base blixard_messages blixard_proto)
blixard_library(net HOT *.cpp
  LINK blixard_peers blixard_tls blixard_routing blixard_base blixard_messages blixard_proto PkgConfig::ZSTD)
blixard_subdirectories()
