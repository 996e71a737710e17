# Durable storage for the log, term, vote and snapshots, on a real or simulated disk.
blixard_library(storage HOT checksum.cpp format.cpp posix_file_system.cpp sim_disk.cpp store.cpp wal.cpp
  LINK blixard_base blixard_messages PkgConfig::ISAL PkgConfig::ZSTD nlohmann_json::nlohmann_json)
