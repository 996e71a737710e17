# Generates the C++ source that defines `files()` from files.hpp. It embeds every HTML, CSS, JavaScript and SVG file
# in the given directories, under its path relative to that directory.
#
#   cmake -DOUTPUT=FILE -DDIRECTORIES="DIR;..." -P embed.cmake
set(type.html "text/html; charset=utf-8")
set(type.css "text/css; charset=utf-8")
set(type.js "text/javascript; charset=utf-8")
set(type.svg "image/svg+xml")

foreach(directory IN LISTS DIRECTORIES)
  file(GLOB_RECURSE found RELATIVE ${directory}
    ${directory}/*.html ${directory}/*.css ${directory}/*.js ${directory}/*.svg)
  foreach(path IN LISTS found)
    set(directory_of_${path} ${directory})
    list(APPEND paths ${path})
  endforeach()
endforeach()
list(SORT paths)

foreach(path IN LISTS paths)
  cmake_path(GET path EXTENSION LAST_ONLY extension)
  file(READ ${directory_of_${path}}/${path} bytes HEX)
  string(REGEX REPLACE "(..)" "\\\\x\\1" bytes "${bytes}")
  string(APPEND rows "    {\"/${path}\", \"${type${extension}}\", \"${bytes}\"sv},\n")
endforeach()

file(WRITE ${OUTPUT} "#include \"apps/page/files.hpp\"

std::span<const blixard::page::file> blixard::page::files() {
  using namespace std::string_view_literals;
  static constexpr file all[] = {
${rows}  };
  return all;
}
")
