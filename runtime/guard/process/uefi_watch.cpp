#include "runtime/guard/process/uefi_watch.hpp"

#include <cstddef>

#include "runtime/guard/shared/console.hpp"

namespace blixard::vm {

boot_problem uefi_watch::handle(std::string_view printed) {
  constexpr std::size_t line_max_bytes = 1024;
  for (auto end = printed.find('\n');; end = printed.find('\n')) {
    line_ += printed.substr(0, end).substr(0, line_max_bytes - line_.size());
    if (end == std::string_view::npos) return problem_;
    if (line_.find("BdsDxe: ") != std::string::npos || line_.find(">>Start ") != std::string::npos)
      handle_line(clean_line(line_));
    line_.clear();
    printed.remove_prefix(end + 1);
  }
}

void uefi_watch::handle_line(std::string_view line) {
  // OVMF's shell or menu
  const bool is_built_in = line.find(" from Fv(") != std::string_view::npos;
  const bool starts = line.starts_with("BdsDxe: starting ");
  const bool is_refused = line.starts_with("BdsDxe: failed to ") &&
                          (line.ends_with("Access Denied") || line.ends_with("Security Violation"));
  // OVMF tries the network only after all disks have failed.
  const bool gives_up = line.starts_with("BdsDxe: No bootable option") ||
                        line.starts_with(">>Start PXE") ||
                        (starts && line.find("\"EFI Internal Shell\"") != std::string_view::npos);
  if (is_refused && !is_built_in)
    problem_ = boot_problem::loader_refused;
  else if (starts && !is_built_in)
    problem_ = boot_problem::none;
  else if (gives_up && problem_ == boot_problem::none)
    problem_ = boot_problem::no_loader;
}

}  // namespace blixard::vm
