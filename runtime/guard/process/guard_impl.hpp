// The guard's event loop (guard.hpp). It is implemented in four files: guard.cpp manages the VM's
// lifecycle, guard_lease.cpp enforces the lease, guard_files.cpp passes files to QEMU, and
// guard_control.cpp communicates with the supervisor.
#pragma once

#include <csignal>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "runtime/guard/process/child.hpp"
#include "runtime/guard/process/disk_hotplug.hpp"
#include "runtime/guard/process/fence.hpp"
#include "runtime/guard/process/guard_disks.hpp"
#include "runtime/guard/process/guard_migration.hpp"
#include "runtime/guard/process/guard_output.hpp"
#include "runtime/guard/process/guard_tpm.hpp"
#include "runtime/guard/process/lease_watch.hpp"
#include "runtime/guard/process/memory_saver.hpp"
#include "runtime/guard/process/memory_stream.hpp"
#include "runtime/guard/process/monitor.hpp"
#include "runtime/guard/process/ram_protection.hpp"
#include "runtime/guard/process/uefi_watch.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

/// Writes a line to guard.log.
void report_error(const std::string& text);

/// Runs one VM, from its start until its exit is recorded.
class guard {
 public:
  guard(launch_plan plan, bool use_lease)
      : plan_(std::move(plan)), lease_(use_lease ? std::optional{plan_.lease} : std::nullopt) {}

  /// Returns the guard's exit code.
  int run();

 private:
  tl::expected<void, error> prepare();
  /// Sets up the VM's cgroup, working directory and QEMU monitor. Returns the working directory.
  tl::expected<std::string, error> prepare_environment();
  /// Opens the VM's tap devices, then drops the capabilities that this needs, so that no child
  /// inherits them.
  tl::expected<std::vector<unique_fd>, error> open_taps();
  /// Starts swtpm and returns QEMU's socket to it; an invalid descriptor if the guest has no TPM.
  tl::expected<unique_fd, error> start_tpm();
  /// For a warm start, opens the file that backs the guest's initial memory.
  tl::expected<void, error> open_ram(child_files& files);
  /// Starts the VM's process with `files`, those of launch_plan::passed, and its filtered links.
  tl::expected<child_process, error> start_vm(const std::string& directory, child_files files);
  bool start();
  void turn();
  void finish_after_exit();
  void start_fence(lease_timer timer);
  void check_lease();
  void halt();
  void freeze();
  void thaw();
  void pause_process(bool pause);
  [[nodiscard]] static std::uint64_t now_ms() { return boottime_ns() / 1'000'000; }
  [[nodiscard]] std::uint64_t guest_ms() const { return now_ms() - frozen_total_ms_; }
  void on_signal();
  void begin_stop(int signal);
  void await_signal();
  void request_shutdown();
  void kill_if_stalled();
  [[nodiscard]] bool suspends_with_host();
  void tick_saver();
  void tick_tpm();
  void on_stop_timer();
  [[nodiscard]] int wait_ms() const;
  void on_control(int fd);
  void on_monitor();
  void on_memory();
  void copy_memory(std::vector<unique_fd> files);
  void decide(std::string_view json);
  void on_disks();
  [[nodiscard]] bool is_halted() const;
  void close_disks();
  void execute(std::string_view line, std::vector<unique_fd>& files);
  void pause(bool is_paused);
  void set_disks(std::string_view json, std::vector<unique_fd> locks);
  void keep_mark(std::uint64_t mark, std::uint64_t spared);
  void allow_udp_answers(bool are_allowed);
  void accept_control();
  void drain(unique_fd& pipe, guard_output::stream to, std::size_t max_bytes);
  void scan_console(std::string_view console);
  void kill_vm(ended_by by, const std::string& reason);
  void record_exit_status(const siginfo_t& info);
  void record_exit_reason();
  void publish(bool durable);
  void record_failed_start(ended_by by, std::string reason);
  [[nodiscard]] bool is_qemu() const { return plan_.backend == backend_kind::qemu; }

  launch_plan plan_;
  lease_watch lease_;
  guard_state state_;
  std::optional<guard_output> files_;
  vm_cgroup cgroup_;
  std::optional<fence> fence_;  // from the VM's start until it is reaped
  unique_fd listen_;
  unique_fd lock_;
  unique_fd signals_;
  unique_fd output_;     // the VM's console
  unique_fd error_out_;  // QEMU's stderr
  uefi_watch uefi_;
  std::string console_tail_;  // the console's last bytes, for matching the ready text across reads
  unique_fd input_;           // write end of the VM's stdin; kept open to prevent EOF
  unique_fd first_nic_filter_;  // the network's end of that NIC's filtered link, if it has one
  struct control {
    unique_fd fd;
    std::string input;  // an incomplete command line
    std::vector<unique_fd> files;
  };
  std::map<int, control> controls_;
  std::optional<guard_monitor> monitor_;          // the connection to QEMU
  std::vector<unique_fd> disk_locks_;             // until disks_ takes them over
  std::unique_ptr<guard_disks> disks_;            // null if no disk is replicated
  std::optional<disk_hotplug> hotplug_;           // set if there is a monitor
  std::optional<memory_stream> memory_;           // set if there is a monitor
  std::optional<guard_migration> migration_;      // set if there is a monitor
  std::optional<memory_saver> saver_;             // set if there is a monitor
  std::optional<guard_tpm> tpm_;                  // set if the guest has a TPM
  std::optional<ram_protection> ram_protection_;  // set for a warm start
  unique_fd memory_receiver_;           // a snapshot's receiver; the guest resumes when it closes
  bool is_copying_memory_ = false;      // true from copy_memory() until the guest resumes
  std::uint64_t stop_deadline_ms_ = 0;  // while state_.stopping; on the now_ms() clock
  std::uint64_t next_shutdown_request_ms_ = 0;
  std::string stop_cause_;
  int stalled_presses_ = 0;      // consecutive presses of the button that found the guest stalled
  std::string published_;        // the last published state
  bool frozen_ = false;          // the VM is frozen; state_.frozen is set slightly earlier
  std::uint64_t frozen_ms_ = 0;  // when the freeze began
  std::uint64_t frozen_total_ms_ = 0;  // total time frozen; excluded from guest_ms()
  bool term_pending_ = false;          // send SIGTERM to a process VM after the thaw
  bool child_exited_ = false;
  bool shutdown_requested_ = false;    // the VM was asked to shut down gracefully
  std::optional<ended_by> killed_by_;  // set when the guard first kills the VM
};

}  // namespace blixard::vm
