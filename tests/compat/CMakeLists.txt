# The compatibility with earlier releases, see README.md. scripts/test runs these with the integration tests.
blixard_claim(files *_test.py)
set(environment BLIXARD_BIN=$<TARGET_FILE:blixard>)
foreach(name data interface update)
  blixard_add_test(compat/${name}_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py CASES
    TIMEOUT 1800 ENVIRONMENT ${environment})
  set_tests_properties(compat/${name}_test PROPERTIES COST 1000)  # they are long, so they start first
endforeach()
foreach(release 343664e eb9338e 69aca02)  # each wrote snapshots and backups in a format of its own
  blixard_add_test(compat/update_${release}_test CASES FULL TIMEOUT 1800
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/update_test.py
    ENVIRONMENT ${environment} BLIXARD_RELEASED=${release})
endforeach()
add_custom_target(compat_programs ALL DEPENDS blixard)
