# The plugin runs inside the temporary VM, so it uses none of this build's options or libraries.
add_custom_command(OUTPUT plugin.so
  COMMAND ${CMAKE_CXX_COMPILER} -std=c++23 -Os -Wall -Wextra -Wshadow ${BLIXARD_WERROR_OPTION}
    -fno-exceptions -fno-stack-protector -fno-asynchronous-unwind-tables -fPIC -shared -nostdlib -s
    -Wl,--build-id=none,-z,noseparate-code,-z,noexecstack ${CMAKE_CURRENT_SOURCE_DIR}/plugin.cpp -o plugin.so
  DEPENDS plugin.cpp VERBATIM)
blixard_embed(ntfs_plugin library=${CMAKE_CURRENT_BINARY_DIR}/plugin.so)
