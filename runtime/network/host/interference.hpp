// Tracks other programs that repeatedly remove parts of the VM network, and reports the likely
// program and a fix. A single removal is only repaired and logged. Pure.
#pragma once

#include <chrono>
#include <map>
#include <string>
#include <vector>

#include "runtime/network/host/kernel_events.hpp"

namespace blixard::network {

class interference_tracker {
 public:
  using time_point = std::chrono::steady_clock::time_point;
  /// This many removals within this period count as repeated interference. The problem is reported
  /// until a full period passes without a removal.
  static constexpr int repeat_threshold = 3;
  static constexpr std::chrono::minutes window{10};

  /// Records a removal. `by` is the likely program, or empty if unknown. `why` is an optional
  /// explanation that is appended to the message. Returns true if the removal should be logged,
  /// which is the case until the interference is reported as a problem.
  bool note(component what, const std::string& by, const std::string& why, time_point now);
  /// Returns one message per problem. The text stays the same while the problem lasts.
  [[nodiscard]] std::vector<std::string> messages(time_point now) const;

 private:
  struct record {
    std::vector<time_point> times;  // the most recent removals
    bool is_reported = false;
    std::string by, why;
  };
  std::map<component, record> records_;
};

/// Returns the name that log lines and problem messages use for `what`.
[[nodiscard]] std::string_view name_of(component what) noexcept;

}  // namespace blixard::network
