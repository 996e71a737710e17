# The parent of one VM, and what it shares with the daemon, see README.md.
blixard_library(guard
  SOURCES cgroup.cpp child.cpp console.cpp console_files.cpp console_input.cpp disk_copies.cpp disk_fitter.cpp
    disk_plugs.cpp ending.cpp files.cpp freezer.cpp
    guard.cpp guard_control.cpp guard_disks.cpp guard_move.cpp lease.cpp lease_watch.cpp machine_shape.cpp memory_digest.cpp memory_stream.cpp
    memory_file.cpp memory_keeper.cpp ram_shield.cpp
    uefi_watch.cpp
    guard_tpm.cpp tpm_slots.cpp
    monitor.cpp qemu_names.cpp qmp.cpp record.cpp spawn.cpp tap.cpp
  TOGETHER
    "cgroup.cpp child.cpp console_files.cpp console_input.cpp ending.cpp files.cpp freezer.cpp guard_disks.cpp qemu_names.cpp"
    "disk_copies.cpp guard_move.cpp lease.cpp lease_watch.cpp monitor.cpp"
    "disk_plugs.cpp qmp.cpp spawn.cpp tap.cpp"
    "guard.cpp guard_control.cpp memory_digest.cpp memory_stream.cpp"
    "memory_file.cpp memory_keeper.cpp"
    "guard_tpm.cpp tpm_slots.cpp"
  LINK blixard_disks blixard_base blixard_messages PkgConfig::ISAL nlohmann_json::nlohmann_json)
