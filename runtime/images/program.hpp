// Runs the external programs that image jobs use: `qemu-img` and `curl`.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "runtime/images/files.hpp"

namespace blixard::images {

/// `should_continue` is polled, and the program is killed if it returns false. `harmless` is a
/// further exit code that counts as success. Errors: unsupported if the program is not installed;
/// disk_full; otherwise internal, with the last line of the program's error output.
[[nodiscard]] checked run_program(const std::vector<std::string>& argv,
                                  const std::function<bool()>& should_continue, int harmless = 0);
/// Writes a qcow2 image as a sparse raw file, without syncing it. Errors: those of run_program.
[[nodiscard]] checked unpack_qcow2(const std::string& image, const std::string& to,
                                   const std::function<bool()>& should_continue);

}  // namespace blixard::images
