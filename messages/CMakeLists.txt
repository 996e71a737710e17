set(protos raft.proto access.proto devices.proto events.proto figures.proto guest.proto images.proto imports.proto jobs.proto keep.proto moves.proto machines.proto networks.proto reasons.proto restores.proto screens.proto stores.proto tasks.proto warm.proto policies.proto suspension.proto windows.proto forecast.proto cluster.proto)
set(generated)
foreach(proto IN LISTS protos)
  get_filename_component(stem ${proto} NAME_WE)
  set(out ${CMAKE_BINARY_DIR}/generated/messages/${stem}.pb)
  add_custom_command(OUTPUT ${out}.cc ${out}.h
    COMMAND ${CMAKE_COMMAND} -E make_directory ${CMAKE_BINARY_DIR}/generated
    COMMAND protobuf::protoc --cpp_out=${CMAKE_BINARY_DIR}/generated -I ${CMAKE_SOURCE_DIR}
      messages/${proto}
    DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${proto} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
  list(APPEND generated ${out}.cc ${out}.h)
endforeach()
add_library(blixard_proto STATIC ${generated})
target_include_directories(blixard_proto SYSTEM PUBLIC ${CMAKE_BINARY_DIR}/generated)
target_compile_options(blixard_proto PRIVATE -w $<$<BOOL:${BLIXARD_SANITIZE}>:-O0>)
target_link_libraries(blixard_proto PUBLIC protobuf::libprotobuf)
blixard_precompile(blixard_pch HEADERS ${BLIXARD_SCHEMA_HEADER} LINK blixard_proto)
blixard_precompile(blixard_pch_unoptimized HEADERS ${BLIXARD_SCHEMA_HEADER} OPTIONS -O0 LINK blixard_proto)

# The vocabulary without Protobuf: ids, errors, buffers, frames. Everything links this.
blixard_library(messages SOURCES block_pool.cpp buffer.cpp check.cpp errc.cpp frame.cpp http.cpp)
