# One program for the pieces, one for whole transports on loopback.
blixard_test(net_test
  SOURCES address_test.cpp authority_test.cpp connection_test.cpp frame_reader_test.cpp handshake_test.cpp
    loop_test.cpp packing_test.cpp peer_address_test.cpp round_trip_test.cpp timer_queue_test.cpp tls_credentials_test.cpp
    tls_stream_test.cpp word_test.cpp write_batch_test.cpp
  ALONE authority_test.cpp frame_reader_test.cpp
  LINK blixard_net)
blixard_test(transport_test SOURCES transport_test.cpp transport_bad_input_test.cpp transport_bounds_test.cpp
    tls_transport_test.cpp
  ALONE transport_bounds_test.cpp
  LINK blixard_net)
