# What the relay of a VM's writes decides: pure, see README.md.
file(GLOB sources RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS *.cpp)
blixard_library(copies
  SOURCES ${sources}
  TOGETHER
    "entries.cpp mover.cpp range_set.cpp relay.cpp relay_links.cpp relay_rounds.cpp relay_verify.cpp
     relay_wishes.cpp"
  LINK blixard_messages blixard_proto)
