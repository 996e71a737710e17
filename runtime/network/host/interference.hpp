// What other programs of this host undo of the VMs' network again and again, who it probably is,
// and what ends it. Once is nobody's business: it is made again, and the log says so. Pure.
#pragma once

#include <chrono>
#include <map>
#include <string>
#include <vector>

#include "runtime/network/host/kernel_events.hpp"

namespace blixard::network {

class undone {
 public:
  using time_point = std::chrono::steady_clock::time_point;
  /// So often within so long is "again and again", which is said until it has rested for as long.
  static constexpr int often = 3;
  static constexpr std::chrono::minutes within{10};

  /// `by`: who it probably was; empty: nobody knows. `why`: what is known besides, as a sentence's
  /// end. True: the log has room for a line about it.
  bool note(part what, const std::string& by, const std::string& why, time_point now);
  /// For a person, one sentence each; the same words for the same trouble.
  [[nodiscard]] std::vector<std::string> sentences(time_point now) const;

 private:
  struct record {
    std::vector<time_point> times;  // the last few
    bool is_said = false;
    std::string by, why;
  };
  std::map<part, record> all_;
};

/// In "NAME is there again", "... again and again".
[[nodiscard]] std::string_view name_of(part what) noexcept;

}  // namespace blixard::network
