# The clone tool runs inside guests, so it uses none of this build's options or libraries. The node embeds its bytes.
set(sources freeze.cpp interfaces.cpp main.cpp script.cpp system.cpp)
list(TRANSFORM sources PREPEND ${CMAKE_CURRENT_SOURCE_DIR}/)
if(CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
  add_custom_command(OUTPUT clone_tool
    COMMAND ${CMAKE_CXX_COMPILER} -std=c++23 -Os -Wall -Wextra -Wshadow ${BLIXARD_WERROR_OPTION}
      -Wno-missing-field-initializers
      -I${CMAKE_SOURCE_DIR} -U_FORTIFY_SOURCE -ffreestanding -fno-exceptions -fno-rtti -fno-stack-protector -fno-pie
      -fno-strict-aliasing -fno-asynchronous-unwind-tables -nostdlib -static -s
      -Wl,--build-id=none,-z,noseparate-code,-z,noexecstack ${sources} -o clone_tool
    DEPENDS ${sources} freeze.hpp interfaces.hpp protocol.hpp script.hpp system.hpp VERBATIM)
else()
  add_custom_command(OUTPUT clone_tool COMMAND ${CMAKE_COMMAND} -E touch clone_tool VERBATIM)
endif()
blixard_embed(clone_tool program=${CMAKE_CURRENT_BINARY_DIR}/clone_tool script=${CMAKE_CURRENT_SOURCE_DIR}/renew.sh)
