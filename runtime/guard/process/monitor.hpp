// The guard's own QMP connection to QEMU: a socket pair that is created before QEMU starts.
//
// Through it the guard pauses the guest, presses its power button, hot-plugs disks
// (qemu_disk_hotplug.hpp) and learns why it shut down, even while no node process is running. QMP
// sends events only after capability negotiation, and a guest can exit within a tenth of a second.
// So `qmp_capabilities` is already in the socket when QEMU starts. No function here blocks.
#pragma once

#include <bitset>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/passed_files.hpp"
#include "runtime/guard/shared/qmp.hpp"

namespace blixard::vm {

class guard_monitor {
 public:
  /// Returns nothing, with errno set, if the socket pair cannot be created.
  [[nodiscard]] static std::optional<guard_monitor> open();

  /// QEMU's socket, for child_files::monitor. Close it once QEMU has inherited it.
  unique_fd remote;
  /// The paths of the disks that QEMU has as descriptors, and so reports by their fdset_path().
  std::vector<std::string> passed_disks;

  /// The reasons for keeping the guest paused. The guest runs when none of them is set.
  enum class cause : std::uint8_t { user, replicas, lease, memory };
  static constexpr std::size_t causes = 4;
  /// Pauses the guest; QEMU first completes its pending I/O. For cause::replicas,
  /// take_pause_confirmation() reports when the pause is in effect.
  void hold(cause why);
  void release_guest(cause why);
  /// Records that QEMU was started paused, to wait for the replicas.
  void mark_started_paused() noexcept { held_.set(static_cast<std::size_t>(cause::replicas)); }
  /// Records that memory is being sent, so that releasing other causes does not resume the guest.
  void hold_for_memory() noexcept { held_.set(static_cast<std::size_t>(cause::memory)); }
  /// Records that the guest is already paused for a memory stream. hold() then sends no `stop`,
  /// which would flush disks whose relay is closed and block forever. This lasts until no cause
  /// other than cause::user is left.
  void mark_paused_for_memory() noexcept {
    hold_for_memory();
    paused_for_memory_ = true;
  }
  /// Returns true once after QEMU has confirmed hold(cause::replicas).
  [[nodiscard]] bool take_pause_confirmation() noexcept { return std::exchange(paused_, false); }
  /// Returns true if the guest is paused, or is being paused, for this cause.
  [[nodiscard]] bool holds(cause why) const noexcept {
    return held_.test(static_cast<std::size_t>(why));
  }
  /// Presses the power button. First resumes a guest that the user has paused or that has suspended
  /// itself. A guest that is still booting, or is held for another cause, does not react.
  void press_power_button();
  /// Receives the "return" value as JSON, or QEMU's error.
  using answer_handler = std::function<void(const tl::expected<std::string, error>&)>;
  /// Sends a command. `done` is called from read(), unless QEMU exits first. `file` is a descriptor
  /// to pass with the command, or -1.
  void execute_qmp(std::string_view command, std::string_view arguments, int file,
                   answer_handler done);
  /// Like the above, for a command that makes QEMU open a file or listen on a socket.
  void execute_qmp(const file_command& what, answer_handler done);
  /// Drops the handlers of all unanswered commands.
  void drop_pending() noexcept { pending_.clear(); }
  /// Reads from QEMU, calls reply handlers and returns the events. Closes the socket at EOF.
  std::vector<qmp_message> read();

  /// Poll this for reading. It is -1 once QEMU has exited.
  [[nodiscard]] int fd() const noexcept { return fd_.get(); }
  /// The reason in QEMU's SHUTDOWN event ("guest-shutdown", "guest-reset", ...); empty before that.
  [[nodiscard]] const std::string& shutdown() const noexcept { return shutdown_; }

 private:
  static constexpr std::uint64_t first_request_id = std::uint64_t{1} << 32U;

  void send_command(std::string_view command, std::uint64_t id = 1);
  void on_message(const qmp_message& m);
  [[nodiscard]] bool is_paused_only_by_user() const noexcept;
  void reactivate_disks();

  unique_fd fd_;
  qmp_parser parser_;
  std::string shutdown_;
  std::uint64_t last_stop_ = 1;  // the id of the last `stop` for the relay
  bool stopping_ = false;        // that `stop` has not been answered yet
  bool paused_ = false;
  bool paused_for_memory_ = false;  // see mark_paused_for_memory()
  std::bitset<causes> held_;
  std::uint64_t last_request_id_ = first_request_id;
  std::map<std::uint64_t, answer_handler> pending_;
};

}  // namespace blixard::vm
