file(GLOB sources RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS *.cpp)
blixard_library(images
  SOURCES ${sources}
  TOGETHER
    "examine.cpp fetch.cpp files.cpp jobs.cpp piece.cpp stock.cpp unplaced.cpp"
  LINK blixard_vm blixard_client blixard_base blixard_messages blixard_proto OpenSSL::Crypto)
