file(GLOB sources RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS *_test.cpp)
list(REMOVE_ITEM sources screen_test.cpp firmware_test.cpp)
blixard_test(state_firmware_test SOURCES firmware_test.cpp LINK blixard_state)
list(REMOVE_ITEM sources tpm_state_test.cpp)
blixard_test(state_tpm_test SOURCES tpm_state_test.cpp LINK blixard_state blixard_consensus)
list(REMOVE_ITEM sources warm_state_test.cpp)
blixard_test(state_warm_test SOURCES warm_state_test.cpp LINK blixard_state)
blixard_test(state_test
  SOURCES ${sources} ALONE events_test.cpp forecast_test.cpp hosts_test.cpp mobility_test.cpp ranking_test.cpp rights_test.cpp
  LINK blixard_state blixard_consensus)
# Once more as in a cluster that a member of f3ebe34 takes part in. Sanitizers see that code in the simulator.
if(NOT BLIXARD_SANITIZE)
  add_test(NAME state_test_level_1 COMMAND state_test)
  set_tests_properties(state_test_level_1 PROPERTIES ENVIRONMENT BLIXARD_TEST_LEVEL=1 TIMEOUT 360)
endif()
blixard_test(state_screen_test SOURCES screen_test.cpp LINK blixard_state blixard_consensus)
