// The way to a VM's screen, for a viewer on this machine and for a WebSocket: VNC's bytes in both
// directions (runtime/vm/guest/screen_viewers.hpp is the other end).
//
// One request is under way in each direction, and its owner asks for the next piece when it has
// passed on the one before. What gets no answer is asked again, so a link outlasts a lost
// connection. It ends with the VM's QEMU: VNC cannot go on with another one. No clock: times are
// the owner's.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "messages/schema/screens.pb.h"
#include "runtime/cli/core/format.hpp"
#include "runtime/client/port.hpp"

namespace blixard::shell {

class screen_link {
 public:
  /// For so long requests may fail for reasons that pass.
  static constexpr std::uint64_t timeout_ms = 15'000;

  /// `vm`: names the VM.
  screen_link(client::port& p, pb::ScreenCall vm);
  ~screen_link();
  screen_link(const screen_link&) = delete;
  screen_link& operator=(const screen_link&) = delete;

  /// Sends what is due. Call it after each answer, and at due_ms(). `has_room`: for more output.
  void go_on(std::uint64_t now_ms, bool has_room);
  /// Later than `now_ms`; UINT64_MAX: nothing waits for a time.
  [[nodiscard]] std::uint64_t due_ms(std::uint64_t now_ms) const noexcept;

  /// The VM's node has taken this viewer.
  [[nodiscard]] bool was_opened() const noexcept { return was_opened_; }
  /// Why nothing more will come.
  [[nodiscard]] const std::optional<error>& end() const noexcept { return end_; }
  /// What QEMU has said since the last call.
  [[nodiscard]] std::string take_output();
  /// False: enough of it waits.
  [[nodiscard]] bool takes_input() const noexcept;
  void add_input(std::string_view bytes) { input_ += bytes; }
  [[nodiscard]] bool has_input() const noexcept { return !input_.empty(); }
  /// Frees its place among the VM's viewers, which otherwise happens after some time.
  [[nodiscard]] client::request last_words() const;

 private:
  /// The requests of one direction.
  struct lane {
    std::optional<client::call_id> asked;
    std::uint64_t offset = 0;
    bool by_leader = false;        // the node that is asked does not know where the VM is
    std::optional<error> setback;  // of the last request, until go_on() has seen it
    std::optional<std::uint64_t> failing_since_ms;
    std::uint64_t not_before_ms = 0;
  };

  [[nodiscard]] bool is_due(lane& l, std::uint64_t now_ms);
  [[nodiscard]] client::request make(const pb::ScreenCall& call, bool by_leader) const;
  void ask(lane& l, const pb::ScreenCall& call);
  void take(lane& l, const cli::command_result& r);

  client::port& port_;
  pb::ScreenCall vm_;  // with this viewer's id
  lane reading_;       // which also opens
  lane writing_;
  bool was_opened_ = false;
  std::optional<error> end_;
  std::string output_;
  std::string input_;  // from writing_.offset on
};

}  // namespace blixard::shell
