// The client side of a VM's console, shared by the terminal and the WebSocket API.
//
//    keys ─► ConsoleWrite ─► the VM's node ─► the VM
//  output ◄─ ConsolePiece ◄─ its console log ◄──┘
//
// The owner requests the next chunk of output, by offset, after it has shown the previous one. A
// slow reader therefore blocks no one else, and output printed while the connection is down arrives
// later. Input is sent in order, one request at a time, and is never delivered twice. The link has
// no clock; the owner passes in the time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/client/port.hpp"

namespace blixard::pb {
class Query;
}

namespace blixard::shell {

class console_link {
 public:
  /// The callbacks run when the port delivers a reply.
  class listener {
   public:
    /// `is_replayed` is true for output that was printed before this link was created.
    virtual void on_output(std::string_view bytes, bool is_replayed) = 0;
    /// Reports a message for the user.
    virtual void on_note(const std::string& text, std::uint64_t skipped_bytes) = 0;
    /// Reports that a write failed and all pending input was dropped.
    virtual void on_keys_lost(const cli::command_result& why) = 0;
    /// Reports that there will be no more output.
    virtual void on_end(const cli::command_result& why) = 0;

   protected:
    ~listener() = default;
  };

  /// `console` is the command that names the VM.
  console_link(client::port& p, const cli::invocation& console, listener& to);
  ~console_link();
  console_link(const console_link&) = delete;
  console_link& operator=(const console_link&) = delete;

  /// The first function requests more output and the second sends pending input, each only if a
  /// request is due. Call both after each reply and at due_ms().
  void request_output(std::uint64_t now_ms);
  void send_input(std::uint64_t now_ms);
  /// Returns the next time after `now_ms` at which a retry is due, or UINT64_MAX if there is none.
  [[nodiscard]] std::uint64_t due_ms(std::uint64_t now_ms) const noexcept;

  /// Returns false while the input buffer is full.
  [[nodiscard]] bool accepts_keys() const noexcept;
  void add_keys(std::string_view keys) { input_ += keys; }
  [[nodiscard]] bool is_input_sent() const noexcept { return input_.empty() && !pending_write_; }
  [[nodiscard]] bool has_received_reply() const noexcept {
    return static_cast<bool>(console_node_);
  }
  /// Returns the total number of bytes received and sent.
  [[nodiscard]] std::uint64_t bytes_transferred() const noexcept { return bytes_transferred_; }

 private:
  /// A retry delay. Reply handlers have no clock, so the delay starts when the owner next passes in
  /// the time.
  struct retry_delay {
    std::uint64_t requested_ms = 0;
    std::uint64_t until_ms = 0;
    [[nodiscard]] bool has_elapsed(std::uint64_t now_ms) noexcept;
  };

  [[nodiscard]] static client::request build_request(pb::Query& q, bool by_leader,
                                                     std::uint32_t timeout_ms);
  void on_read_reply(const cli::command_result& r);
  void on_read_failure(const cli::command_result& r);
  void on_write_reply(const cli::command_result& r, std::size_t bytes, bool may_retry);

  client::port& port_;
  const std::string tenant_;
  const std::string name_;
  listener& listener_;
  std::optional<client::call_id> pending_read_;
  std::optional<client::call_id> pending_write_;
  std::optional<std::uint64_t> next_offset_;  // next offset; if unset, start with recent output
  node_id console_node_;                      // the node that last answered; 0 if none has
  bool read_by_leader_ = false;
  bool write_by_leader_ = false;
  bool contact_lost_ = false;
  std::string input_;  // input that the node has not accepted yet
  retry_delay read_delay_;
  retry_delay write_delay_;
  std::optional<std::uint64_t> write_since_ms_;  // first attempt to send the current chunk
  std::uint64_t bytes_transferred_ = 0;
};

}  // namespace blixard::shell
