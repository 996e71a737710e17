# One folder per folder of the product.
foreach(part messages words raft storage state copies routing cache consensus net disks guard figures vm devices jobs repl shell client backups images imports metrics base network api)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${part}/CMakeLists.txt)
    add_subdirectory(${part})
  endif()
endforeach()
