// The guard's one loop (guard.hpp), for the two files that it is written in: guard.cpp has the life
// of the VM, guard_control.cpp what the supervisor says and hears.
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
#include "runtime/guard/process/freezer.hpp"
#include "runtime/guard/process/guard_disks.hpp"
#include "runtime/guard/process/guard_migration.hpp"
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

/// A line in guard.log.
void report_error(const std::string& text);

/// One VM from its start to its recorded end.
class guard {
 public:
  guard(launch_plan plan, bool use_lease)
      : plan_(std::move(plan)), lease_(use_lease ? std::optional{plan_.lease} : std::nullopt) {}

  /// The exit code.
  int run();

 private:
  tl::expected<void, error> prepare();
  /// The VM's cgroup, its working directory, which it returns, and QEMU's monitor.
  tl::expected<std::string, error> prepare_place();
  /// The VM's links, for which rights are needed that nothing has that is started from then on.
  tl::expected<std::vector<unique_fd>, error> open_taps();
  /// QEMU's end of the way to it; none: the guest has no TPM.
  tl::expected<unique_fd, error> start_tpm();
  /// The file that the guest's memory begins as, where it does.
  tl::expected<void, error> open_ram(child_files& files);
  bool start();
  void turn();
  void conclude();
  void follow_lease();
  void halt();
  void freeze();
  void go_on();
  void pause_process(bool pause);
  [[nodiscard]] static std::uint64_t now_ms() { return boottime_ns() / 1'000'000; }
  [[nodiscard]] std::uint64_t guest_ms() const { return now_ms() - stood_ms_; }
  void on_signal();
  void begin_stop(int signal);
  void await_signal();
  void ask_to_stop();
  [[nodiscard]] bool suspends_with_host();
  void keep_memory();
  void keep_tpm();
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
  void accept_control();
  void drain(unique_fd& pipe, console_writer& out, std::size_t max_bytes);
  void look_for_ready(std::string_view console);
  void kill_vm(ended_by by, const std::string& reason);
  void note_end(const siginfo_t& info);
  void describe_end();
  void publish(bool durable);
  void end_before_start(ended_by by, std::string reason);
  [[nodiscard]] bool is_qemu() const { return plan_.backend == backend_kind::qemu; }

  launch_plan plan_;
  lease_watch lease_;
  guard_state state_;
  std::optional<console_writer> console_;
  std::optional<console_writer> errors_;
  vm_cgroup cgroup_;
  freezer freezer_;
  unique_fd listen_;
  unique_fd lock_;
  unique_fd signals_;
  unique_fd output_;     // the VM's console
  unique_fd error_out_;  // QEMU's stderr
  uefi_watch uefi_;
  std::string recent_;  // of the console, while the guest is not ready: less than its ready text
  unique_fd input_;     // write end of the VM's stdin: kept open, others write there
  struct control {
    unique_fd fd;
    std::string input;  // unfinished
    std::vector<unique_fd> files;
  };
  std::map<int, control> controls_;
  std::optional<guard_monitor> monitor_;  // of QEMU
  std::vector<unique_fd> disk_locks_;     // until disks_ has them
  std::unique_ptr<guard_disks> disks_;    // null: none of them has copies elsewhere
  std::optional<disk_hotplug> hotplug_;   // where there is a monitor
  std::optional<memory_stream> memory_;   // the same
  std::optional<guard_move> move_;        // the same
  std::optional<memory_saver> keeper_;    // the same
  std::optional<guard_tpm> tpm_;          // where the guest has one
  std::optional<ram_protection> shield_;  // where its memory begins as a file
  unique_fd memory_taker_;                // of a snapshot: the guest goes on when that hangs up
  bool copies_memory_ = false;            // to that one, until the guest goes on
  std::uint64_t stop_deadline_ms_ = 0;    // while state_.stopping; of now_ms(), as the next one
  std::uint64_t ask_again_ms_ = 0;
  std::string stop_cause_;
  std::string published_;        // last
  bool frozen_ = false;          // nothing of the VM runs; state_.frozen: or will in a moment
  std::uint64_t frozen_ms_ = 0;  // since when
  std::uint64_t stood_ms_ = 0;   // all the time that it was, which no deadline of the guest counts
  bool term_waits_ = false;      // a process is asked to end when it goes on
  bool child_ended_ = false;
  bool asked_ = false;                 // to end, in good order
  std::optional<ended_by> killed_by_;  // set by the first kill that was ours
};

}  // namespace blixard::vm
