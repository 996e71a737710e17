# The command line: pure grammar and formatting.
file(GLOB sources RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS *.cpp)
blixard_library(repl
  SOURCES ${sources}
  TOGETHER
    "access.cpp cluster_plan.cpp token.cpp"
    "backup.cpp build.cpp build_parts.cpp cluster.cpp complete.cpp ctl_exit.cpp disk.cpp"
    "drain.cpp elsewhere.cpp first_boot.cpp format.cpp format_json.cpp format_text.cpp help.cpp hotpaths.cpp"
    "policy.cpp policy_show.cpp"
    "figures.cpp top.cpp"
    "import_plan.cpp vm_from_files.cpp vm_import.cpp"
    "image_add.cpp kv.cpp network.cpp node.cpp"
    "new_file.cpp node_job.cpp nouns.cpp parts.cpp procedure.cpp qcow2_file.cpp quota.cpp
     several.cpp tools.cpp"
    "guest.cpp guest_steps.cpp vm_health.cpp"
    "backup_archive.cpp backup_stream.cpp backup_taking.cpp"
    "suspension.cpp trash.cpp undrain.cpp verify.cpp vm_cpu.cpp vm_move.cpp"
    "backup_fetch.cpp returning.cpp"
    "removal.cpp rule.cpp sums.cpp task.cpp tasks.cpp text_table.cpp"
    "next_start.cpp same_vm.cpp snapshot.cpp vm_create.cpp vm_network.cpp vm_show.cpp words.cpp"
    "manifest.cpp vm.cpp vm_backup.cpp vm_flags.cpp vm_restore.cpp vm_set.cpp"
  LINK
    blixard_base
    blixard_calendar
    blixard_imports
    blixard_messages
    blixard_proto
    blixard_tls)
# The parser that cloud-init's is made after.
pkg_check_modules(YAML REQUIRED IMPORTED_TARGET yaml-0.1)
target_link_libraries(blixard_repl PRIVATE nlohmann_json::nlohmann_json PkgConfig::YAML)
