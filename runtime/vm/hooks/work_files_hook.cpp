#include "runtime/vm/hooks/work_files_hook.hpp"

#include <filesystem>

#include "messages/schema/cluster.pb.h"

namespace blixard::vm {

bool work_files_hook::needs_watch() const {
  return !is_watched_ && vm_.wanted && !vm_.is_qemu() && vm_.is_alive() && vm_.state.pid != 0;
}

void work_files_hook::reconcile() {
  constexpr std::uint64_t read_every_ms = 1000;
  const bool is_due = needs_watch() && next_read_ms_ <= vm_.now_ms;
  if (!vm_.wanted || (is_read_ && !is_due)) return;
  const auto path = vm_.path(name_of::work);
  if (is_due) {
    is_watched_ = vm_.environment.watch_directory(vm_.id, path);
    next_read_ms_ = vm_.now_ms + read_every_ms;
  }
  is_read_ = true;
  std::error_code failed;
  const bool is_empty = std::filesystem::is_empty(path, failed);
  if (!failed && !vm_.environment.store().is_taken(vm_.files)) has_files_ = !is_empty;
}

std::optional<std::uint64_t> work_files_hook::deadline() const {
  return needs_watch() ? std::optional{next_read_ms_} : std::nullopt;
}

void work_files_hook::add_status(pb::VmReport_One& report) const {
  if (has_files_) report.set_has_files(*has_files_);
}

}  // namespace blixard::vm
