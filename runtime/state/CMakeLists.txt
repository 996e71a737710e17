find_path(XXHASH_INCLUDE_DIR xxhash.h REQUIRED)
file(GLOB sources RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS *.cpp)
blixard_library(state
  SOURCES ${sources}
  TOGETHER
    "address_book.cpp cluster.cpp command_view.cpp copies.cpp copy_commands.cpp copy_places.cpp
     feasibility.cpp"
    "disks.cpp files.cpp first_boot.cpp fleet.cpp founding.cpp hash.cpp settings.cpp"
    "history.cpp images.cpp inventory.cpp keys.cpp machine.cpp pieces.cpp reasons.cpp text_events.cpp"
    "networks.cpp nodes.cpp placement.cpp ranking.cpp scoring.cpp"
    "quotas.cpp rules.cpp sessions.cpp snapshot.cpp spec.cpp vm_create.cpp vm_files.cpp vm_indexes.cpp"
    "hand_over.cpp moves.cpp"
    "suspension.cpp trash.cpp undelete.cpp verify.cpp"
    "health.cpp vm_reports.cpp vm_set.cpp"
    "command_events.cpp event_record.cpp event_table.cpp events.cpp"
    "drains.cpp mobility.cpp restores.cpp task_list.cpp tasks.cpp"
    "backup_view.cpp cover_table.cpp policies.cpp policy_answers.cpp policy_runs.cpp
     policy_sweep.cpp policy_view.cpp"
    "cluster_plan.cpp forecast.cpp rehearsal.cpp start_after.cpp survey.cpp"
    "access.cpp needs.cpp rights.cpp screens.cpp tokens.cpp"
  LINK blixard_base blixard_messages blixard_proto blixard_words)
target_include_directories(blixard_state SYSTEM PRIVATE ${XXHASH_INCLUDE_DIR})
