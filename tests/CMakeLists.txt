include(Tests)
blixard_precompile(blixard_test_pch HEADERS <gtest/gtest.h> <gmock/gmock.h> OPTIONS -O0 LINK GTest::gmock GTest::gtest)
blixard_subdirectories()
blixard_check_test_files()
