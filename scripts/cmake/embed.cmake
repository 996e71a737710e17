# Generates the source file of blixard_embed() (Targets.cmake).
#
#   cmake -DOUTPUT=FILE -DHEADER=FILE -DNAMESPACE=NAME "-DFILES=FUNCTION=FILE;..." -P embed.cmake
set(text "#include \"${HEADER}\"\n\nusing namespace std::string_view_literals;\n")
foreach(pair IN LISTS FILES)
  string(REGEX MATCH "^([^=]+)=(.*)" pair "${pair}")
  set(name ${CMAKE_MATCH_1})
  file(READ ${CMAKE_MATCH_2} bytes HEX)
  string(REGEX REPLACE "(..)" "\\\\x\\1" bytes "${bytes}")
  string(APPEND text "std::string_view blixard::${NAMESPACE}::${name}() { return \"${bytes}\"sv; }\n")
endforeach()
file(WRITE ${OUTPUT} "${text}")
