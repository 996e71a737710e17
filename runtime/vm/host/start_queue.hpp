// Lets a node's warm starts take turns, in the order of their arrival. A warm start keeps a CPU
// busy. If there are more of them than CPUs, they all finish late, and each takes more CPU time,
// because its guest handles timer ticks for longer and shares the CPU's caches.
//
// A turn has a time limit, so a guest that sleeps or hangs in its renewal cannot block the others.
// Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>

namespace blixard::vm {

class start_queue {
 public:
  static constexpr std::uint64_t turn_max_ms = 2000;

  /// `turns` is the number of starts that may run at once.
  explicit start_queue(std::size_t turns) : turns_(turns) {}

  /// Returns true if it is the VM's turn. Otherwise the VM is queued, and must ask again.
  [[nodiscard]] bool ask(std::uint64_t vm, std::uint64_t now_ms);
  /// Returns true if ask() would succeed without waiting for a turn to time out.
  [[nodiscard]] bool is_next(std::uint64_t vm) const;
  /// Ends the VM's turn or its wait, if it has either.
  void leave(std::uint64_t vm);

 private:
  const std::size_t turns_;
  std::deque<std::uint64_t> waiting_;
  std::map<std::uint64_t, std::uint64_t> turn_ends_ms_;  // by VM
};

}  // namespace blixard::vm
