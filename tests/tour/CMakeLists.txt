# The one end-to-end test that scripts/test always runs.
blixard_claim(file tour_test.py)
blixard_add_test(tour_test COMMAND ${Python3_EXECUTABLE} ${file} CASES TIMEOUT 1800
  ENVIRONMENT BLIXARD_BIN=$<TARGET_FILE:blixard>)
set_tests_properties(tour_test PROPERTIES COST 1000)  # starts first
add_custom_target(tour_programs ALL DEPENDS blixard)
