// What the supervisor does for its VMs.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/vm/host/supervisor_options.hpp"

namespace blixard::vm {

/// Which of a VM's descriptors an event is about.
enum class fd_role : std::uint8_t {
  control = 1,
  guard = 2,
  qmp = 3,
  agent = 4,
  probe = 5,
  screen = 6
};

/// Locks of the folders of a VM's disks, in their order: nobody else writes there.
using claimed_disks = tl::expected<std::vector<unique_fd>, error>;

class vm_environment {
 public:
  virtual ~vm_environment() = default;
  /// Adds the descriptor to the loop (readable); closing it takes it out again. Of `agent`,
  /// `probe` and `screen` each change is told once, also that they have become writable.
  virtual void watch(std::uint64_t vm, fd_role role, int fd) = 0;
  virtual void report(const pb::VmReport_One& report) = 0;
  virtual void wish(std::uint64_t vm, const replication::wish& w) = 0;
  /// Ends in claimed(), for the last call.
  virtual void claim_disks(std::uint64_t vm, std::vector<std::string> disks) = 0;
  /// Ends in disks_are().
  virtual void make_disks(std::uint64_t vm, std::vector<disk_base> disks) = 0;
  /// Any thread. `work` is done on the loop's, as an input of that VM, unless there is none by
  /// then.
  virtual void later(std::uint64_t vm, std::function<void()> work) = 0;
  virtual void log(const char* level, const std::string& line) = 0;
  [[nodiscard]] virtual bool lease_is_valid() = 0;
  [[nodiscard]] virtual const supervisor_options& options() const = 0;
  [[nodiscard]] virtual vm_store& store() = 0;
  [[nodiscard]] virtual cluster_id cluster() const = 0;
  enum class happening : std::uint8_t { start, restart, crash, adopted, lease_kill, qmp_timeout };
  static constexpr std::size_t happenings = 6;
  virtual void count(happening h) = 0;
};

}  // namespace blixard::vm
