// Saved memory and change maps are valid only while a data file keeps its modification time, so a
// repair must keep that too, even if its process is killed in the middle.
//
//   disks/UUID/data.time   during a repair: a symbolic link whose text is the time in nanoseconds
#pragma once

#include <string>

namespace blixard::disks {

/// Call this before a write, and restore_file_time() after it.
void remember_file_time(const std::string& path);

/// Does nothing unless a time was remembered. Call it before relying on the time.
void restore_file_time(const std::string& path);

}  // namespace blixard::disks
