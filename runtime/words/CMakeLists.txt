blixard_library(words
  SOURCES devices.cpp events.cpp fixes.cpp health.cpp jobs.cpp keeping.cpp memory.cpp mobility.cpp moves.cpp policies.cpp reasons.cpp restores.cpp shown.cpp suspension.cpp tasks.cpp text.cpp
    tpm.cpp
    firmware.cpp guest_identity.cpp
    warm.cpp
  TOGETHER "fixes.cpp health.cpp keeping.cpp memory.cpp mobility.cpp moves.cpp policies.cpp reasons.cpp restores.cpp shown.cpp suspension.cpp tasks.cpp text.cpp"
  LINK blixard_base blixard_messages blixard_proto)
