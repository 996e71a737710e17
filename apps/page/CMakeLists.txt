# The web page, as bytes in the program. The files of site/ go in as they are. Only the terminal is built: esbuild makes
# one module of Debian's xterm.js.
find_program(ESBUILD esbuild REQUIRED)
find_path(NODE_MODULES xterm/lib/xterm.css PATHS /usr/share/nodejs REQUIRED)

set(built ${CMAKE_CURRENT_BINARY_DIR}/site)
add_custom_command(OUTPUT ${built}/xterm.js ${built}/xterm.css
  COMMAND ${CMAKE_COMMAND} -E env NODE_PATH=${NODE_MODULES} ${ESBUILD} ${CMAKE_CURRENT_SOURCE_DIR}/xterm.js
    --bundle --minify --format=esm --log-level=error --outdir=${built}
  DEPENDS xterm.js ${NODE_MODULES}/xterm/package.json VERBATIM)

file(GLOB_RECURSE site CONFIGURE_DEPENDS site/*)
add_custom_command(OUTPUT files.cpp
  COMMAND ${CMAKE_COMMAND} -DOUTPUT=files.cpp "-DFOLDERS=${CMAKE_CURRENT_SOURCE_DIR}/site;${built}"
    -P ${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake
  DEPENDS embed.cmake ${site} ${built}/xterm.js ${built}/xterm.css VERBATIM)
blixard_library(page SOURCES ${CMAKE_CURRENT_BINARY_DIR}/files.cpp)
