# Writes the source file that defines `files()` of files.hpp.
#
#   cmake -DOUTPUT=FILE -DFOLDERS="FOLDER;..." -P embed.cmake     each file below a folder, by its path from there
set(type.html "text/html; charset=utf-8")
set(type.css "text/css; charset=utf-8")
set(type.js "text/javascript; charset=utf-8")
set(type.svg "image/svg+xml")

foreach(folder IN LISTS FOLDERS)
  file(GLOB_RECURSE found RELATIVE ${folder} ${folder}/*.html ${folder}/*.css ${folder}/*.js ${folder}/*.svg)
  foreach(path IN LISTS found)
    set(folder_of_${path} ${folder})
    list(APPEND paths ${path})
  endforeach()
endforeach()
list(SORT paths)

foreach(path IN LISTS paths)
  cmake_path(GET path EXTENSION LAST_ONLY extension)
  file(READ ${folder_of_${path}}/${path} bytes HEX)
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
