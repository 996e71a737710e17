// Consoles of this node's VMs, for people who are attached: bytes by offset, and what they type.
//
// Nothing is kept for anybody: a guard writes what its VM prints into bounded files whoever reads
// them, and a client asks for the next piece when it has shown the one before. So no client can
// hold a VM up, and one that was away goes on where it was.
//
// What people want of a guest's agent or of its screen comes the same way, and is passed on to the
// supervisor.
#pragma once

#include <chrono>
#include <cstdint>
#include <vector>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::actors {

/// For the vm actor, on its thread.
class consoles {
 public:
  /// While somebody waits for news: what a person types is seen that soon.
  static constexpr std::chrono::milliseconds look_every{10};

  consoles(const links& to, const shared_info& info, vm::supervisor& supervisor)
      : to_(to), info_(info), supervisor_(supervisor) {}

  void take(const console_request& r);
  /// Answers those who wait and for whom there is something new, or no more time.
  void look();
  [[nodiscard]] bool awaited() const noexcept { return !waiting_.empty(); }

 private:
  struct reader {
    console_request asked;
    std::uint64_t offset = 0;
    std::uint64_t until_ns = 0;
    vm::console_mark seen;  // there was nothing new in that
  };
  [[nodiscard]] std::string file_of(std::uint64_t vm, const char* name) const;
  void ask_guest(const console_request& r, pb::Query q) const;
  void answer(const console_request& r, vm::console_bytes piece) const;
  void refuse(const console_request& r, const error& e) const;

  const links& to_;
  const shared_info& info_;
  vm::supervisor& supervisor_;
  std::vector<reader> waiting_;
};

}  // namespace blixard::actors
