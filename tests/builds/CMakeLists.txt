# Builds a fresh copy of the checkout as users do. Each test keeps all cores busy.
foreach(name debian_test plain_cmake_test)
  blixard_claim(file ${name}.py)
  blixard_add_test(builds/${name} COMMAND ${Python3_EXECUTABLE} ${file} CASES FULL TIMEOUT 10800)
  set_tests_properties(builds/${name} PROPERTIES RUN_SERIAL ON)
endforeach()
