// A fake host for tests, whose /proc and /sys are ordinary files.
#pragma once

#include <filesystem>
#include <fstream>
#include <string>

#include "runtime/base/os/system.hpp"
#include "tests/unit/guard/support.hpp"

namespace blixard::vm::test {

/// Stores the host's files under a temporary root directory.
struct fake_host {
  void write(const std::string& path, const std::string& text) const {
    const auto where = std::filesystem::path(root.path() + path);
    std::filesystem::create_directories(where.parent_path());
    std::ofstream(where) << text;
  }
  [[nodiscard]] std::string read(const std::string& path) const {
    return read_file(root.path() + path).value_or("?");
  }
  void runs_in(const std::string& groups, const std::string& mounts) const {
    write("/proc/self/cgroup", groups);
    write("/proc/self/mountinfo", "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n" + mounts);
  }

  temp_dir root;
};

}  // namespace blixard::vm::test
