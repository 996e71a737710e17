// Finds members whose address has changed.
//
// Members connect to each other's last known addresses and then exchange their current ones. A node
// with a new address is therefore found as long as it can reach one other member. If all addresses
// have changed, --join supplies addresses to try, and the handshake reveals which node runs at
// each.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "actors/links.hpp"
#include "apps/node/duplicate_check.hpp"
#include "runtime/base/os/worker.hpp"

namespace blixard::apps {

/// Searches for disconnected members every two seconds, on its own thread. After ten seconds
/// without a leader, it logs advice for the operator.
class member_search {
 public:
  using found_fn = std::function<void(node_id, const net::address&)>;
  /// `info` must outlive this object. `places` are the addresses to try. `found` is called on the
  /// search thread.
  member_search(const actors::shared_info& info, std::vector<endpoint> places, probe_identity as,
                found_fn found);

 private:
  void run();
  void search(const actors::link_view& links);
  void log_advice(const actors::link_view& links);

  const actors::shared_info& info_;
  const std::vector<endpoint> candidates_;
  const probe_identity identity_;
  const found_fn on_found_;
  std::uint64_t leaderless_since_ns_ = 0;  // 0 while there is a leader
  std::uint64_t advised_ns_ = 0;
  worker worker_{"blixard-search"};  // a stop takes at most a second
};

}  // namespace blixard::apps
