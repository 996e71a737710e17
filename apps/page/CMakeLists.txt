# Embeds the web UI in the program. The files in site/ are embedded unchanged. Only the libraries need a build step:
# esbuild bundles Debian's xterm.js, noVNC and dygraphs into one module each.
find_program(ESBUILD esbuild REQUIRED)
find_path(NODE_MODULES xterm/package.json PATHS /usr/share/nodejs REQUIRED)
set(xterm xterm5.js)
if(EXISTS ${NODE_MODULES}/xterm/lib/addons/fit)
  set(xterm xterm3.js)
endif()
find_path(NOVNC core/rfb.js REQUIRED PATHS /usr/share/novnc  # otherwise scripts/deps has unpacked it
  $ENV{XDG_CACHE_HOME}/blixard/novnc $ENV{HOME}/.cache/blixard/novnc)
find_path(JAVASCRIPT dygraphs/index.js PATHS /usr/share/javascript REQUIRED)

set(built ${CMAKE_CURRENT_BINARY_DIR}/site)
add_custom_command(OUTPUT ${built}/xterm.js ${built}/xterm.css
  COMMAND ${CMAKE_COMMAND} -E env NODE_PATH=${NODE_MODULES} ${ESBUILD} ${CMAKE_CURRENT_SOURCE_DIR}/${xterm}
    --bundle --minify --format=esm --log-level=error --outfile=${built}/xterm.js
  DEPENDS ${xterm} ${NODE_MODULES}/xterm/package.json VERBATIM)
add_custom_command(OUTPUT ${built}/novnc.js
  COMMAND ${CMAKE_COMMAND} -E env NODE_PATH=${NOVNC} ${ESBUILD} ${CMAKE_CURRENT_SOURCE_DIR}/novnc.js
    --bundle --minify --format=esm --log-level=error --outdir=${built}
    "--banner:js=/* noVNC, copyright the noVNC authors, licensed under MPL-2.0. Source: Debian's novnc package. */"
  DEPENDS novnc.js ${NOVNC}/core/rfb.js VERBATIM)
add_custom_command(OUTPUT ${built}/dygraphs.js
  COMMAND ${CMAKE_COMMAND} -E env NODE_PATH=${JAVASCRIPT} ${ESBUILD} ${CMAKE_CURRENT_SOURCE_DIR}/dygraphs.js
    --bundle --minify --format=esm --log-level=error --outdir=${built}
  DEPENDS dygraphs.js ${JAVASCRIPT}/dygraphs/index.js VERBATIM)

file(GLOB_RECURSE site CONFIGURE_DEPENDS site/*)
add_custom_command(OUTPUT files.cpp
  COMMAND ${CMAKE_COMMAND} -DOUTPUT=files.cpp "-DDIRECTORIES=${CMAKE_CURRENT_SOURCE_DIR}/site;${built}"
    -P ${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake
  DEPENDS embed.cmake ${site} ${built}/xterm.js ${built}/xterm.css ${built}/novnc.js ${built}/dygraphs.js VERBATIM)
add_library(blixard_page STATIC ${CMAKE_CURRENT_BINARY_DIR}/files.cpp)
