blixard_library(vm
  SOURCES guest_identity.cpp
    agent.cpp at_rest.cpp disks.cpp disks_trash.cpp firmware.cpp host.cpp host_stop.cpp image.cpp last_run.cpp launch.cpp
    lifecycle.cpp part.cpp part_agent.cpp part_disks.cpp part_guard.cpp part_qemu.cpp part_reports.cpp part_size.cpp part_snapshots.cpp
    part_start.cpp qemu.cpp qemu_shape.cpp resize.cpp seed.cpp snapshot.cpp supervisor.cpp vm_entry.cpp vm_record.cpp
    firmware_disk.cpp keys_of_2023.cpp ovmf.cpp uefi_variables.cpp
    guest_figures.cpp part_figures.cpp part_suspension.cpp qemu_offer.cpp
    devices.cpp part_devices.cpp qemu_devices.cpp
    agent_work.cpp health.cpp part_guest.cpp part_health.cpp port_check.cpp
    job_end.cpp part_job.cpp
    part_screen.cpp screen_budget.cpp screen_pictures.cpp screen_viewers.cpp
    memory_channel.cpp move_question.cpp part_arrival.cpp part_departure.cpp
    part_windows.cpp tpm.cpp windows.cpp
    memory_split.cpp part_memory_snapshot.cpp part_warm.cpp
  TOGETHER
    "part_memory_snapshot.cpp part_warm.cpp"
    "move_question.cpp part_arrival.cpp part_departure.cpp"
    "guest_figures.cpp part_figures.cpp part_suspension.cpp qemu_offer.cpp"
    "agent_work.cpp health.cpp part_guest.cpp part_health.cpp port_check.cpp"
    "job_end.cpp part_job.cpp"
    "part_screen.cpp screen_budget.cpp screen_pictures.cpp screen_viewers.cpp"
    "agent.cpp firmware.cpp host_stop.cpp image.cpp last_run.cpp vm_record.cpp"
    "host.cpp launch.cpp lifecycle.cpp seed.cpp"
    "devices.cpp part_devices.cpp qemu_devices.cpp"
    "part.cpp part_reports.cpp qemu.cpp qemu_shape.cpp snapshot.cpp supervisor.cpp vm_entry.cpp"
    "at_rest.cpp disks_trash.cpp part_agent.cpp part_disks.cpp part_snapshots.cpp"
    "part_qemu.cpp part_size.cpp part_start.cpp resize.cpp"
    "part_windows.cpp tpm.cpp windows.cpp"
  LINK blixard_guard blixard_base blixard_disks blixard_figures blixard_keeper blixard_messages blixard_proto blixard_words
    nlohmann_json::nlohmann_json)
