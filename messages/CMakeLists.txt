file(GLOB protos RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS schema/*.proto)
set(generated ${CMAKE_BINARY_DIR}/generated/messages/schema)
set(headers)
set(sources)
foreach(proto IN LISTS protos)
  get_filename_component(stem ${proto} NAME_WE)
  add_custom_command(OUTPUT ${generated}/${stem}.pb.cc ${generated}/${stem}.pb.h
    COMMAND ${CMAKE_COMMAND} -E make_directory ${generated}
    COMMAND protobuf::protoc --cpp_out=${CMAKE_BINARY_DIR}/generated -I ${CMAKE_SOURCE_DIR} messages/${proto}
    DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${proto} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
  list(APPEND headers ${generated}/${stem}.pb.h)
  if(NOT stem STREQUAL cluster)
    list(APPEND sources ${generated}/${stem}.pb.cc)
    # These files are compiled as one unit. Each defines the same two static names, so rename them per file.
    string(APPEND unit "#include <messages/schema/${stem}.pb.h>\n#define schemas schemas_${stem}\n"
      "#define file_default_instances instances_${stem}\n#include <messages/schema/${stem}.pb.cc>\n"
      "#undef schemas\n#undef file_default_instances\n")
  endif()
endforeach()
file(CONFIGURE OUTPUT schema.cpp CONTENT "${unit}" @ONLY)
set_source_files_properties(${sources} PROPERTIES HEADER_FILE_ONLY ON)
add_library(blixard_schema_headers INTERFACE ${headers})
target_include_directories(blixard_schema_headers SYSTEM INTERFACE ${CMAKE_BINARY_DIR}/generated)
target_link_libraries(blixard_schema_headers INTERFACE protobuf::libprotobuf)
blixard_precompile(blixard_pch)

add_library(blixard_proto STATIC ${generated}/cluster.pb.cc ${CMAKE_CURRENT_BINARY_DIR}/schema.cpp ${sources})
target_compile_options(blixard_proto PRIVATE -w)
target_link_libraries(blixard_proto PUBLIC blixard_schema_headers)
blixard_use_precompiled(blixard_proto)
if(NOT BLIXARD_SANITIZE)
  blixard_hot(blixard_proto ${generated}/cluster.pb.cc)
endif()

# The types that do not need Protobuf: ids, errors, buffers, frames. Every target links this library.
blixard_library(messages HOT *.cpp)
