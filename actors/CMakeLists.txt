# The only folder that includes CAF, besides apps/ (assembly) and tests/.
file(GLOB sources RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS *.cpp)
blixard_library(actors
  SOURCES ${sources}
  TOGETHER
    "backup.cpp cache.cpp consoles.cpp disk_news.cpp former_console.cpp frames.cpp images.cpp list_maker.cpp
     node_state.cpp planner.cpp port_probe.cpp raft.cpp"
    "figures_reader.cpp read_turns.cpp repl.cpp series_reader.cpp snapshot_worker.cpp state_reader.cpp
     reserve_watch.cpp state_reader_events.cpp status.cpp trials.cpp"
    "audit.cpp door.cpp router.cpp router_audit.cpp router_door.cpp router_keys.cpp router_peers.cpp"
    "kept_data.cpp vm.cpp vm_operations.cpp wal.cpp"
  LINK blixard_messages blixard_proto blixard_base blixard_raft blixard_consensus blixard_storage blixard_state
    blixard_routing blixard_cache blixard_client blixard_net blixard_network blixard_vm blixard_backups blixard_images blixard_repl
    blixard_shell blixard_metrics CAF::core spdlog::spdlog
    fmt::fmt)
set(optimized $<$<BOOL:${BLIXARD_SANITIZE}>:-O0>)  # as BLIXARD_SELDOM_RUN
blixard_precompile(blixard_actors_pch OPTIONS ${optimized} LINK blixard_proto CAF::core
  HEADERS <caf/typed_event_based_actor.hpp> <caf/actor_system.hpp> <caf/send.hpp> ${BLIXARD_SCHEMA_HEADER})
target_compile_options(blixard_actors PRIVATE ${optimized})
blixard_reuse(blixard_actors blixard_actors_pch)
