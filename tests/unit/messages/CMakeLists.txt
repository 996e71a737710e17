blixard_test(messages_test SOURCES block_pool_test.cpp buffer_test.cpp frame_test.cpp generation_test.cpp
  http_test.cpp LINK blixard_messages)
