// The TPM of a guest: swtpm as the guard's second child, and the way of its state.
//
//   start     disk `firmware` ─► tpm/tpm2-00.permall ─► swtpm ◄─ a pair of sockets ─► QEMU
//   change    swtpm replaces that file ─ inotify ─► guard ─ QMP ─► QEMU writes a slot
//   (tpm_slots.hpp) end       the guest powers off ─► QEMU waits ─► the last change is written ─►
//   `quit`
//
// QEMU writes it as it does the guest's own writes, so copies get it by the same rules. The guest
// does not wait for that: a crash may lose what the TPM has done in its last milliseconds. Only the
// disk counts; the folder `tpm` is made anew for each run. A guest that goes on from its memory
// brings its TPM with that.
#pragma once

#include <sys/types.h>

#include <csignal>
#include <cstdint>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/guard/process/child.hpp"
#include "runtime/guard/process/monitor.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/guard/shared/tpm_slots.hpp"

namespace blixard::vm {

/// What swtpm begins with; empty: it makes a new TPM. Pure.
/// Errors: errc::invalid_state where there was a TPM, and is none.
[[nodiscard]] tl::expected<std::string, error> tpm_to_start_with(kept_tpm kept,
                                                                 const launch_plan& plan);

class guard_tpm {
 public:
  static constexpr std::uint64_t retry_ms = 1000;
  /// For the last change of a guest that has ended; less than the supervisor waits for its QEMU.
  static constexpr std::uint64_t last_change_ms = 4000;

  /// All three outlive this.
  guard_tpm(const launch_plan& plan, guard_monitor& qemu, guard_state& state)
      : plan_(plan), qemu_(qemu), state_(state) {}
  ~guard_tpm();
  guard_tpm(const guard_tpm&) = delete;
  guard_tpm& operator=(const guard_tpm&) = delete;

  /// Starts swtpm, which holds the VM's `lock`, too. Returns QEMU's end of the pair.
  [[nodiscard]] tl::expected<unique_fd, error> start(int lock, const vm_cgroup& group);

  /// To be polled for reading, and then read().
  [[nodiscard]] int fd() const noexcept { return changes_.get(); }
  void read();
  void hear(const std::vector<qmp_message>& events, std::uint64_t now_ms);
  /// Of any child of the guard that has ended.
  void hear(const siginfo_t& child);
  /// `may_write`: a write of the guest would be in order now. True: the state is to be told.
  [[nodiscard]] bool tick(std::uint64_t now_ms, bool may_write);
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;

  /// Why the guest has ended, as guard_monitor::shutdown(), which hears the `quit`; or empty.
  [[nodiscard]] const std::string& shutdown() const noexcept { return shutdown_; }
  /// For a person: how swtpm has died; empty: it has not.
  [[nodiscard]] const std::string& death() const noexcept { return death_; }

 private:
  [[nodiscard]] tl::expected<void, error> lay_out_state();
  [[nodiscard]] tl::expected<std::string, error> read_area() const;
  [[nodiscard]] tl::expected<void, error> write_next();
  void written(const tpm_write& what, const std::string& said);
  void failed(const std::string& why);

  const launch_plan& plan_;
  guard_monitor& qemu_;
  guard_state& state_;
  pid_t pid_ = 0;
  unique_fd disk_;
  unique_fd changes_;    // inotify
  unique_fd said_;       // by swtpm
  bool is_due_ = false;  // the disk may lack its last change
  bool is_writing_ = false;
  bool is_kept_ = false;
  bool may_write_ = false;
  std::uint32_t failures_ = 0;  // in a row
  std::string failure_;
  std::string death_;
  std::string shutdown_;
  std::uint64_t now_ms_ = 0;
  std::uint64_t again_ms_ = 0;
  std::optional<std::uint64_t> quit_ms_;  // at the latest
};

}  // namespace blixard::vm
