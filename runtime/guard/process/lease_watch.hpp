// How a VM follows its node's lease (lease.hpp):
//
//     left of it     more than `halt_before`     less           nothing
//                    runs              ──►       halts    ──►   stands  ──► the next lease: runs
//
// Halting comes first so that a guest's clocks stand still with it: QEMU stops them, a stopped QEMU
// does not. Where nobody is to come any more for the VM, it is over.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/lease.hpp"

namespace blixard::vm {

class lease_watch {
 public:
  enum class step : std::uint8_t { runs, halts, stands, over };
  static constexpr std::uint64_t halt_before_ns = 500'000'000;
  static constexpr std::uint64_t look_every_ns = 100'000'000;  // for the next lease

  /// `path`: of the page; nothing: the VM just runs (tests).
  explicit lease_watch(std::optional<std::string> path);

  [[nodiscard]] bool is_valid();
  /// What is due now. fd() is readable when it may be something else.
  [[nodiscard]] step look();
  /// -1: the system has no timer for it.
  [[nodiscard]] int fd() const noexcept { return timer_.get(); }

 private:
  [[nodiscard]] std::uint64_t ends_ns();
  [[nodiscard]] bool is_over() const;
  void wake_at(std::uint64_t boottime_ns);

  std::optional<std::string> path_;
  std::optional<lease_page> page_;
  unique_fd timer_;
};

}  // namespace blixard::vm
