// The files that a guard writes while its VM runs: the console, QEMU's messages and state.json.
//
// A thread writes them, so that a hung drive keeps the guard neither from reading the VM's output,
// nor from pausing it, nor from reporting to the node. Each call waits up to 100 ms for that
// thread, so on a sound drive a file is written when the call returns. Behind a hung write only the
// newest state is kept, and output up to `queued_max_bytes`. The log says how much is missing.
#pragma once

#include <array>
#include <cstdint>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/os/worker.hpp"
#include "runtime/guard/shared/console.hpp"

namespace blixard::vm {

class guard_output {
 public:
  enum class stream : std::uint8_t { console, errors };
  static constexpr std::size_t queued_max_bytes = limits::MiB;

  guard_output(console_writer console, console_writer errors);
  ~guard_output() { end_thread(); }

  /// Without the thread, the caller writes the files itself. Ending it waits for the drive.
  void start_thread();
  void end_thread();

  void append(stream to, std::string_view bytes) { add({to, std::string{bytes}}); }
  /// Adds a message of the guard to the console.
  void note(std::string text) { add({stream::console, std::move(text), true}); }
  void save_state(std::string text, bool durable);

 private:
  struct piece {
    stream to;
    std::string bytes;
    bool is_note = false;
  };
  struct batch {
    std::vector<piece> pieces;
    std::size_t bytes = 0;
    std::array<std::uint64_t, 2> dropped_bytes{};  // by stream; they follow `pieces`
    std::string state;                             // empty if it is unchanged
    bool is_durable = false;
  };

  void add(piece one);
  void submit(bool is_full);
  void write();

  std::array<console_writer, 2> logs_;  // by stream
  std::mutex mutex_;                    // protects queued_
  batch queued_;
  bool has_thread_ = false;
  worker thread_{"blixard-output", {.queued = 1}};  // one write serves all requests before it
};

}  // namespace blixard::vm
