// The guard's own line to QEMU: a pair of sockets that exists before QEMU does.
//
// By it the guard learns why a guest ended and can press its power button, also while there is no
// daemon. QMP tells events only to who has agreed on its capabilities: that wish lies in the socket
// when QEMU starts, since a guest can be over a tenth of a second later. Nothing here waits. Disks
// that come and go while the guest runs do so by it, too (qemu_disk_hotplug.hpp).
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
#include "runtime/guard/shared/qmp.hpp"

namespace blixard::vm {

class guard_monitor {
 public:
  /// Nothing where the system has no sockets left (errno says why).
  [[nodiscard]] static std::optional<guard_monitor> open();

  /// QEMU's end, for child_files::monitor; to be closed here once QEMU has it.
  unique_fd remote;

  /// Why the guest stands still. It goes on when none of these is left.
  enum class cause : std::uint8_t { person, copies, lease, memory };
  static constexpr std::size_t causes = 4;
  /// QEMU stops the guest, with nothing of it under way; of `copies` take_pause() says when.
  void hold(cause why);
  void let_go(cause why);
  /// QEMU was started with its guest stopped, for the sake of its copies.
  void begins_held() noexcept { held_.set(static_cast<std::size_t>(cause::copies)); }
  /// Its memory is on its way: whatever else lets go, the guest is not told to go on.
  void keep_for_memory() noexcept { held_.set(static_cast<std::size_t>(cause::memory)); }
  /// It stands still for that until at most a person holds it, and hold() need not tell QEMU: that
  /// would flush disks whose relay is closed, and wait for ever.
  void stands_for_memory() noexcept {
    keep_for_memory();
    stands_ = true;
  }
  /// True once, when what hold(copies) asked for is so.
  [[nodiscard]] bool take_pause() noexcept { return std::exchange(paused_, false); }
  /// Whether the guest stands still for that, or was told to.
  [[nodiscard]] bool holds(cause why) const noexcept {
    return held_.test(static_cast<std::size_t>(why));
  }
  /// A guest that somebody has paused or that has suspended itself would not hear it, and goes on
  /// first. One that still boots does not, either, nor one that is held for another cause.
  void press_power_button();
  /// The "return" value as JSON, or QEMU's reason.
  using answer_handler = std::function<void(const tl::expected<std::string, error>&)>;
  /// `done` is called from read(), unless QEMU ends before. `file`: QEMU gets it with the command.
  void ask(std::string_view command, std::string_view arguments, int file, answer_handler done);
  /// Of what is not answered by then nobody hears any more.
  void forget_questions() noexcept { asked_.clear(); }
  /// Takes what QEMU has said. Closed by its end. Returns events.
  std::vector<qmp_message> read();

  /// To be polled for reading; -1 when QEMU is gone.
  [[nodiscard]] int fd() const noexcept { return fd_.get(); }
  /// The reason in QEMU's SHUTDOWN event ("guest-shutdown", "guest-reset", ...); empty: none yet.
  [[nodiscard]] const std::string& shutdown() const noexcept { return shutdown_; }

 private:
  static constexpr std::uint64_t first_question = std::uint64_t{1} << 32U;

  void say(std::string_view command, std::uint64_t id = 1);
  void hear(const qmp_message& m);
  [[nodiscard]] bool is_only_paused() const noexcept;
  void take_back_paused();

  unique_fd fd_;
  qmp_parser parser_;
  std::string shutdown_;
  std::uint64_t last_stop_ = 1;  // id of the last command to stop
  bool stopping_ = false;        // it is not answered yet
  bool paused_ = false;
  bool stands_ = false;  // stands_for_memory()
  std::bitset<causes> held_;
  std::uint64_t last_question_ = first_question;
  std::map<std::uint64_t, answer_handler> asked_;
};

}  // namespace blixard::vm
