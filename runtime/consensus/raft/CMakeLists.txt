# The Raft core and its codec. Both are pure and do not depend on the Protobuf library.

# The core consists of hundreds of short functions that call each other for every entry. Compiling it as one translation
# unit with more inlining cuts the time to replicate an entry by a quarter. Neither measure achieves that alone.
set(BLIXARD_HOT_UNIT_BYTES 1000000)
blixard_library(raft HOT *.cpp LINK blixard_messages)
if(BLIXARD_PROFILE STREQUAL release AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  target_compile_options(blixard_raft PRIVATE
    --param=max-inline-insns-auto=100 --param=inline-unit-growth=300)
endif()
