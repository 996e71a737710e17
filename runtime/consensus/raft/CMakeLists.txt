# The consensus core and its codec: pure, no Protobuf library.

# What is shipped and measured: the core is some hundred short functions that call each other for every
# entry. As one unit with more inlining it replicates an entry in three quarters of the time; one of
# the two alone does not do it (tests/bench/README.md).
set(BLIXARD_HOT_UNIT_BYTES 1000000)
blixard_library(raft HOT *.cpp LINK blixard_messages)
if(BLIXARD_PROFILE STREQUAL release AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  target_compile_options(blixard_raft PRIVATE
    --param=max-inline-insns-auto=100 --param=inline-unit-growth=300)
endif()
