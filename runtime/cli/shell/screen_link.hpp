// The client side of a VM's live screen, shared by local viewers and the WebSocket API. It carries
// the VNC byte stream in both directions; the other end is runtime/vm/guest/screen_viewers.hpp.
//
// One request is outstanding in each direction. The owner requests the next chunk after it has
// forwarded the previous one. Unanswered requests are retried, so a link survives a lost
// connection. A link ends when the VM's QEMU process exits, because a VNC session cannot continue
// with another process. The link has no clock; the owner passes in the time.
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
  /// How long requests may keep failing with transient errors before the link ends.
  static constexpr std::uint64_t timeout_ms = 15'000;

  /// `vm` identifies the VM.
  screen_link(client::port& p, pb::ScreenCall vm);
  ~screen_link();
  screen_link(const screen_link&) = delete;
  screen_link& operator=(const screen_link&) = delete;

  /// Sends the requests that are due. Call it after each reply and at due_ms(). The second argument
  /// is true if the owner can accept more output.
  void proceed(std::uint64_t now_ms, bool has_capacity);
  /// Returns the next time after `now_ms` at which a retry is due, or UINT64_MAX if there is none.
  [[nodiscard]] std::uint64_t due_ms(std::uint64_t now_ms) const noexcept;

  /// Returns true once the VM's node has accepted this viewer.
  [[nodiscard]] bool was_opened() const noexcept { return was_opened_; }
  /// Returns why the link has ended, or nullopt while it is open.
  [[nodiscard]] const std::optional<error>& end() const noexcept { return end_reason_; }
  /// Returns the bytes that QEMU has sent since the last call.
  [[nodiscard]] std::string take_output();
  /// Returns false while the input buffer is full.
  [[nodiscard]] bool accepts_input() const noexcept;
  void add_input(std::string_view bytes) { input_ += bytes; }
  [[nodiscard]] bool has_input() const noexcept { return !input_.empty(); }
  /// Returns the request that frees this viewer's slot on the node. Without it, the slot is freed
  /// after a timeout.
  [[nodiscard]] client::request close_request() const;

 private:
  /// The request state of one direction.
  struct direction {
    std::optional<client::call_id> pending;
    std::uint64_t offset = 0;
    bool by_leader = false;            // the connected node cannot locate the VM
    std::optional<error> retry_error;  // the last request's error, until is_due() handles it
    std::optional<std::uint64_t> failing_since_ms;
    std::uint64_t not_before_ms = 0;
  };

  [[nodiscard]] bool is_due(direction& l, std::uint64_t now_ms);
  [[nodiscard]] client::request build_request(const pb::ScreenCall& call, bool by_leader) const;
  void send(direction& l, const pb::ScreenCall& call);
  void on_reply(direction& l, const cli::command_result& r);

  client::port& port_;
  pb::ScreenCall vm_;  // includes this viewer's ID
  direction reading_;  // also sends the OPEN request
  direction writing_;
  bool was_opened_ = false;
  std::optional<error> end_reason_;
  std::string output_;
  std::string input_;  // starts at writing_.offset
};

}  // namespace blixard::shell
