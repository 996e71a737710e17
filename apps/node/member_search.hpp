// Finds members that have moved.
//
// Members dial each other where they were last, and tell their address when they are connected. So
// one that has moved is found as long as it finds one of the others. Where all have moved nobody
// does: then --join says where somebody may be. Whoever answers there says which node it is.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <thread>
#include <vector>

#include "actors/links.hpp"
#include "apps/node/duplicate_check.hpp"

namespace blixard::apps {

/// Looks every two seconds for members that are not connected, in a thread of its own, and says
/// after ten without a leader what helps.
class member_search {
 public:
  using found_fn = std::function<void(node_id, const net::address&)>;
  /// `info` outlives this object. `places`: where members may be. `found` is called in the thread.
  member_search(const actors::shared_info& info, std::vector<endpoint> places, asks_as as,
                found_fn found);
  /// Returns within a second, mostly at once.
  ~member_search();
  member_search(const member_search&) = delete;
  member_search& operator=(const member_search&) = delete;

 private:
  void run();
  [[nodiscard]] bool wait();
  [[nodiscard]] bool is_over();
  void look(const actors::link_view& links);
  void advise(const actors::link_view& links);

  const actors::shared_info& info_;
  const std::vector<endpoint> places_;
  const asks_as as_;
  const found_fn found_;
  std::uint64_t leaderless_since_ns_ = 0;  // 0: there is a leader
  std::uint64_t advised_ns_ = 0;
  std::mutex lock_;
  std::condition_variable changed_;
  bool ended_ = false;  // under lock_
  std::thread thread_;
};

}  // namespace blixard::apps
