// The way to a VM's console, for a terminal and for a WebSocket.
//
//     keys ─► ConsoleWrite ─► the VM's node ─► the VM
//   output ◄─ ConsolePiece ◄─ its console log ◄──┘
//
// Its owner asks for the next piece when it has shown the one before, by offset: one that does not
// keep up holds up nobody, and what is printed while a connection is lost comes later. Keys go out
// in order, one request at a time, and are never sent twice. No clock: times are the owner's.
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
  /// Called when the port delivers an answer.
  class listener {
   public:
    /// `is_earlier`: it was printed before this link was made.
    virtual void on_output(std::string_view bytes, bool is_earlier) = 0;
    /// For a person.
    virtual void on_note(const std::string& text, std::uint64_t skipped_bytes) = 0;
    /// All keys that were waiting are dropped.
    virtual void on_keys_lost(const cli::command_result& why) = 0;
    /// There will be no more output.
    virtual void on_end(const cli::command_result& why) = 0;

   protected:
    ~listener() = default;
  };

  /// `console`: the command, which names the VM.
  console_link(client::port& p, const cli::invocation& console, listener& to);
  ~console_link();
  console_link(const console_link&) = delete;
  console_link& operator=(const console_link&) = delete;

  /// These send a request if one is due. Call them after each answer, and at due_ms().
  void ask(std::uint64_t now_ms);
  void type(std::uint64_t now_ms);
  /// Later than `now_ms`; UINT64_MAX: nothing waits for a time.
  [[nodiscard]] std::uint64_t due_ms(std::uint64_t now_ms) const noexcept;

  /// False: enough of them wait.
  [[nodiscard]] bool takes_keys() const noexcept;
  void add_keys(std::string_view keys) { typed_ += keys; }
  [[nodiscard]] bool is_all_typed() const noexcept { return typed_.empty() && !writing_; }
  [[nodiscard]] bool has_answered() const noexcept { return static_cast<bool>(told_by_); }
  /// Shown and typed.
  [[nodiscard]] std::uint64_t bytes_moved() const noexcept { return bytes_moved_; }

 private:
  /// A pause that an answer has asked for begins when the owner next says what time it is.
  struct pause {
    std::uint64_t wanted_ms = 0;
    std::uint64_t until_ms = 0;
    [[nodiscard]] bool is_over(std::uint64_t now_ms) noexcept;
  };

  [[nodiscard]] static client::request make(pb::Query& q, bool by_leader, std::uint32_t timeout_ms);
  void take(const cli::command_result& r);
  void take_failure(const cli::command_result& r);
  void typed(const cli::command_result& r, std::size_t bytes, bool has_time);

  client::port& port_;
  const std::string tenant_;
  const std::string name_;
  listener& to_;
  std::optional<client::call_id> reading_;
  std::optional<client::call_id> writing_;
  std::optional<std::uint64_t> next_;  // offset of the next piece; none: begin with the last ones
  node_id told_by_;                    // 0: nobody has answered yet
  bool read_by_leader_ = false;
  bool write_by_leader_ = false;
  bool is_lost_ = false;
  std::string typed_;  // and not taken yet
  pause before_read_;
  pause before_write_;
  std::optional<std::uint64_t> write_since_ms_;  // of the piece that is being typed
  std::uint64_t bytes_moved_ = 0;
};

}  // namespace blixard::shell
