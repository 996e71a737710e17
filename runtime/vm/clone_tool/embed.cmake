# Generates the source file that defines the functions declared in embedded.hpp.
#
#   cmake -DOUTPUT=FILE -Dprogram=FILE -Dscript=FILE -P embed.cmake
set(text "#include \"runtime/vm/clone_tool/embedded.hpp\"\n\nusing namespace std::string_view_literals;\n")
foreach(name program script)
  file(READ ${${name}} bytes HEX)
  string(REGEX REPLACE "(..)" "\\\\x\\1" bytes "${bytes}")
  string(APPEND text "std::string_view blixard::clone_tool::${name}() { return \"${bytes}\"sv; }\n")
endforeach()
file(WRITE ${OUTPUT} "${text}")
