set(sources connection.cpp dialler.cpp doorkeeper.cpp frame_reader.cpp loop.cpp
  packing.cpp session.cpp socket.cpp timer_queue.cpp traffic.cpp transport.cpp write_batch.cpp)
blixard_library(net SOURCES ${sources}
  TOGETHER
    "connection.cpp dialler.cpp doorkeeper.cpp frame_reader.cpp loop.cpp packing.cpp traffic.cpp"
    "socket.cpp timer_queue.cpp transport.cpp write_batch.cpp"
  LINK blixard_peers blixard_tls blixard_routing blixard_base blixard_messages blixard_proto PkgConfig::ZSTD)
# Who is on the other side, and where. Pure: the simulation of whole nodes has it, too.
blixard_library(peers SOURCES address.cpp handshake.cpp
  LINK blixard_tls blixard_base blixard_messages blixard_proto)
# Streams of bytes, with TLS or without, and the certificates: also for clients.
blixard_library(tls
  SOURCES authority.cpp byte_stream.cpp tls_credentials.cpp tls_folder.cpp tls_identity.cpp tls_stream.cpp word.cpp
  TOGETHER
    "byte_stream.cpp tls_credentials.cpp tls_identity.cpp tls_stream.cpp word.cpp"
    "authority.cpp tls_folder.cpp"
  LINK blixard_base blixard_messages OpenSSL::SSL)
