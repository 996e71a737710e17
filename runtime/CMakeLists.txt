foreach(part base words raft storage state copies routing cache consensus net disks guard figures keeper vm network imports repl shell client
    backups images api)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${part}/CMakeLists.txt)
    add_subdirectory(${part})
  endif()
endforeach()
