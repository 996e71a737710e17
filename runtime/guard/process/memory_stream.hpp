// A guest's memory on its way out of its QEMU or into it, by the guard's monitor.
//
//   none ── send, receive ──► flowing ──► whole ── go_on ──► none
//                                └──────► failed: a guest that was sent goes on here
//
// The other end is a descriptor: a socket to another QEMU, or a file. From send() on nothing lets
// the guest go on, and once its memory is whole only go_on() does: QEMU itself would let a guest
// run on both sides.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/guard/process/monitor.hpp"
#include "runtime/guard/shared/memory_digest.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

/// For how long a guest that runs may stand still for the rest of its memory, after so many rounds:
/// a busy one gets longer. Pure.
[[nodiscard]] std::uint32_t pause_ms_after(std::uint32_t rounds) noexcept;

class memory_stream {
 public:
  using step = memory_state::step;
  static constexpr std::uint64_t look_every_ms = 100;
  static constexpr std::uint64_t silence_ms = 10'000;  // in which nothing leaves: that is a failure

  /// Both outlive this. `incoming`: as in launch_plan.
  memory_stream(guard_monitor& qemu, memory_state& state, bool incoming);
  memory_stream(const memory_stream&) = delete;
  memory_stream& operator=(const memory_stream&) = delete;

  struct way {
    bool answers = false;     // the other end is a QEMU: it is whole when that has loaded all of it
    bool stops_first = true;  // else the guest runs until the last round, slowed down if need be
  };
  void send(unique_fd to, way how, std::uint64_t now_ms);
  /// A QEMU that cannot load it ends. `answers`: as the sender has it.
  void receive(unique_fd from, bool answers);
  /// What is being sent fails soon, unless it is whole by then.
  void cancel(const std::string& reason);
  /// Of a memory that is whole: memory_state::digest follows, or `reason`.
  void make_digest();
  /// The guest whose memory is whole may run here.
  void go_on();

  [[nodiscard]] step now() const noexcept { return state_.is; }
  /// The memory of a guest that may still run is on its way out.
  [[nodiscard]] bool is_sending() const noexcept { return sends_ && now() == step::flowing; }
  /// It keeps the guest from running, or may at any moment.
  [[nodiscard]] bool holds_guest() const noexcept { return holds_; }

  void hear(const std::vector<qmp_message>& events);
  /// To be polled for reading, and then read(); -1: there is nothing.
  [[nodiscard]] int fd() const noexcept { return dump_.get(); }
  void read();
  /// True: the state has changed, and is to be told.
  [[nodiscard]] bool tick(std::uint64_t now_ms);
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;

 private:
  struct command {
    const char* name;
    std::string arguments;
    bool with_stream = false;
  };
  void run(std::vector<command> rest);
  void take_stats(std::string_view json);
  void is_whole();
  void fail(const std::string& reason);

  guard_monitor& qemu_;
  memory_state& state_;
  memory_state told_;
  bool holds_ = false;
  bool told_holds_ = false;
  bool sends_ = false;
  bool is_asking_ = false;  // for figures
  unique_fd stream_;        // kept to shut it down: a QEMU that waits for it hears no command
  std::string cancelled_;   // why
  std::uint64_t now_ms_ = 0;
  std::uint64_t look_ms_ = 0;
  std::uint64_t moved_ms_ = 0;  // when something has left last
  std::uint32_t pause_ms_ = 0;
  unique_fd dump_;
  memory_digest digest_;
};

}  // namespace blixard::vm
