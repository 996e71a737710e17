# The web page, as bytes in the program. The files of site/ go in as they are. Only the terminal and the viewer are built:
# esbuild makes one module of Debian's xterm.js, and one of its noVNC.
find_program(ESBUILD esbuild REQUIRED)
find_path(NODE_MODULES xterm/lib/xterm.css PATHS /usr/share/nodejs REQUIRED)
find_path(NOVNC core/rfb.js PATHS /usr/share/novnc REQUIRED)

set(built ${CMAKE_CURRENT_BINARY_DIR}/site)
add_custom_command(OUTPUT ${built}/xterm.js ${built}/xterm.css
  COMMAND ${CMAKE_COMMAND} -E env NODE_PATH=${NODE_MODULES} ${ESBUILD} ${CMAKE_CURRENT_SOURCE_DIR}/xterm.js
    --bundle --minify --format=esm --log-level=error --outdir=${built}
  DEPENDS xterm.js ${NODE_MODULES}/xterm/package.json VERBATIM)
add_custom_command(OUTPUT ${built}/novnc.js
  COMMAND ${CMAKE_COMMAND} -E env NODE_PATH=${NOVNC} ${ESBUILD} ${CMAKE_CURRENT_SOURCE_DIR}/novnc.js
    --bundle --minify --format=esm --log-level=error --outdir=${built}
    "--banner:js=/* noVNC, by its authors, under MPL-2.0. The source is the package novnc of Debian. */"
  DEPENDS novnc.js ${NOVNC}/core/rfb.js VERBATIM)

file(GLOB_RECURSE site CONFIGURE_DEPENDS site/*)
add_custom_command(OUTPUT files.cpp
  COMMAND ${CMAKE_COMMAND} -DOUTPUT=files.cpp "-DFOLDERS=${CMAKE_CURRENT_SOURCE_DIR}/site;${built}"
    -P ${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake
  DEPENDS embed.cmake ${site} ${built}/xterm.js ${built}/xterm.css ${built}/novnc.js VERBATIM)
add_library(blixard_page STATIC ${CMAKE_CURRENT_BINARY_DIR}/files.cpp)
