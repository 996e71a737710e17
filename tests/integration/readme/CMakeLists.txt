# What README.md and its pages tell a newcomer to type. Others run beside it: none of them listens on the
# ports of scripts/run on this host. But only one at a time builds in this folder, as scripts/run and scripts/package do.
add_test(NAME readme_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/readme_test.py)
set_tests_properties(readme_test PROPERTIES LABELS integration TIMEOUT 900 PROCESSORS 2 COST 300
  RESOURCE_LOCK build_folder
  ENVIRONMENT "BLIXARD_BIN=$<TARGET_FILE:blixard>")
