// Serves the consoles of this node's VMs to attached clients: reads output by offset, and writes
// input.
//
// No output is buffered per client. The guard writes the VM's output to size-limited files whether
// or not a client reads them, and a client requests the next chunk after it has displayed the
// previous one. A slow client therefore cannot stall a VM, and a client that reconnects continues
// at its last offset.
//
// Requests for a VM's guest agent or screen arrive the same way and are passed to the supervisor.
#pragma once

#include <chrono>
#include <cstdint>
#include <vector>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::actors {

/// Owned by the VM actor and used only from its handlers.
class consoles {
 public:
  /// The polling interval while a reader is waiting. It bounds the delay before typed input is
  /// echoed.
  static constexpr std::chrono::milliseconds poll_interval{10};

  consoles(const links& to, const shared_info& info, vm::supervisor& supervisor)
      : to_(to), info_(info), supervisor_(supervisor) {}

  void handle(const console_request& r);
  /// Answers each waiting reader that has new output or whose wait has timed out.
  void poll();
  [[nodiscard]] bool has_waiting_readers() const noexcept { return !waiting_.empty(); }

 private:
  struct reader {
    console_request request;
    std::uint64_t offset = 0;
    std::uint64_t until_ns = 0;
    vm::console_mark seen;  // state of the console file at the last check
  };
  [[nodiscard]] std::string console_file_path(std::uint64_t vm, const char* name) const;
  void handle_guest_request(const console_request& r, pb::Query q) const;
  void answer(const console_request& r, vm::console_bytes chunk) const;
  void refuse(const console_request& r, const error& e) const;

  const links& to_;
  const shared_info& info_;
  vm::supervisor& supervisor_;
  std::vector<reader> waiting_;
};

}  // namespace blixard::actors
