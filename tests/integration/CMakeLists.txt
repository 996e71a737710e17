# Real processes, guests and hosts. Each Python test is named by its folder and its file.

# A node whose disk is to fail preloads it.
add_library(blixard_failing_disk MODULE lib/failing_disk.cpp)
target_link_libraries(blixard_failing_disk PRIVATE ${CMAKE_DL_LIBS})
add_dependencies(blixard_failing_disk blixard blixard_texts)  # `tests/integration/all` builds what the tests run

# Drives the supervisor with real QEMU.
blixard_test(qemu_vm_test SOURCES vm/*.cpp LINK blixard_vm)
target_compile_definitions(qemu_vm_test PRIVATE
  VM_TEST_HELPER="$<TARGET_FILE:vm_test_helper>" SCRIPTS_GUEST="${CMAKE_SOURCE_DIR}/scripts/guest")
add_dependencies(qemu_vm_test vm_test_helper)
set_tests_properties(qemu_vm_test PROPERTIES TIMEOUT 1500 COST 100)

set(environment BLIXARD_BIN=$<TARGET_FILE:blixard> BLIXARD_FAILING_DISK=$<TARGET_FILE:blixard_failing_disk>)
blixard_claim(files */*_test.py)
foreach(file IN LISTS files)
  string(REGEX MATCH "([^/]+)/[^/]+_test.py$" name "${file}")
  set(folder integration/${CMAKE_MATCH_1})
  cmake_path(REMOVE_EXTENSION name)
  blixard_add_test(${name} COMMAND ${Python3_EXECUTABLE} ${file} CASES FOLDER ${folder}
    TIMEOUT 1800 ENVIRONMENT ${environment})
  set_tests_properties(${name} PROPERTIES COST 50)
endforeach()
# Once more with each later release.
foreach(release f3ebe34 343664e)
  blixard_add_test(compat/mixed_${release}_test CASES FOLDER integration/compat
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/compat/mixed_test.py
    ENVIRONMENT ${environment} BLIXARD_RELEASED=${release})
endforeach()

if(BLIXARD_PROFILE STREQUAL release)  # which has no fault points
  set_tests_properties(faults/fault_points_test PROPERTIES DISABLED ON)
else()
  set_tests_properties(faults/release_test PROPERTIES DISABLED ON)
endif()
# These run scripts that build, and only one at a time may build in a folder.
set_tests_properties(readme/readme_test package/package_test PROPERTIES RESOURCE_LOCK build_folder)
# The longest start first, or the machine would wait for one of them in the end.
set_tests_properties(vm/cloud_init_test package/package_test PROPERTIES COST 1000)
