blixard_test(repl_grammar_test SOURCES answers_test.cpp build_test.cpp cluster_plan_test.cpp cluster_tasks_test.cpp format_list_test.cpp format_test.cpp
  grammar_test.cpp hints_test.cpp hotpaths_test.cpp node_names_test.cpp
  LINK blixard_repl nlohmann_json::nlohmann_json)
target_compile_definitions(repl_grammar_test PRIVATE
  BLIXARD_SOURCES="${CMAKE_SOURCE_DIR}")
blixard_test(repl_session_test SOURCES backup_test.cpp procedure_test.cpp restore_test.cpp task_test.cpp
    rights_requests_test.cpp vm_move_test.cpp vm_requests_test.cpp
  LINK blixard_repl nlohmann_json::nlohmann_json)
blixard_test(repl_event_test SOURCES event_test.cpp LINK blixard_repl)
blixard_test(repl_guest_test SOURCES guest_test.cpp LINK blixard_repl nlohmann_json::nlohmann_json)
blixard_test(repl_warm_test SOURCES warm_test.cpp LINK blixard_repl)
blixard_test(repl_cost_test SOURCES cost_test.cpp LINK blixard_repl)
blixard_test(repl_histogram_test SOURCES histogram_test.cpp LINK blixard_cli)
blixard_test(repl_first_boot_test SOURCES first_boot_test.cpp sums_test.cpp
  LINK blixard_repl nlohmann_json::nlohmann_json)
blixard_test(repl_policy_test SOURCES policy_test.cpp LINK blixard_repl)
blixard_test(repl_top_test SOURCES keep_test.cpp top_test.cpp LINK blixard_repl nlohmann_json::nlohmann_json)
blixard_test(repl_archive_test SOURCES backup_archive_test.cpp LINK blixard_repl)
blixard_test(repl_suspension_test SOURCES suspension_test.cpp LINK blixard_repl nlohmann_json::nlohmann_json)
