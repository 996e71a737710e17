// Caches the gauge handles for `peer`, the only label whose values are not known at startup. It
// holds at most `peers_max` peers, and a lookup needs no string, lock or registry call.
//
// A round is one pass in which the leader updates the gauges of all of its peers:
//
//   round n:    of(2) of(3) of(5)        peers that are used in a round are kept
//   end_round:  4 was not used: its series are removed and its slot is freed
//
// The caller visits the members in a fixed order, so each search starts at the last hit and usually
// ends at or right after it. At the limit, the least recently used peer is evicted. Only the Raft
// actor's thread uses this class.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <utility>
#include <vector>

#include "metrics/registry.hpp"

namespace blixard::metrics {

/// The metrics with one series per peer, in the order of peer_metric_index().
inline constexpr auto peer_metrics = [] {
  std::array<metric, peer_metric_count> out{};
  for (std::size_t m = 0; m < metric_count; ++m)
    if (catalogue[m].label == label::peer)
      out[peer_metric_index(static_cast<metric>(m))] = metric(m);
  return out;
}();

class peer_gauges {
 public:
  /// The registry must outlive this object, and nothing else may manage its peer series.
  explicit peer_gauges(registry& owner) : registry_(&owner) { entries_.reserve(peers_max); }

  /// Returns a peer's gauge, creating its series if necessary. The handle is valid through the next
  /// round, unless the peer is evicted or clear() is called.
  [[nodiscard]] gauge of(node_id peer, metric which = metric::raft_follower_lag) {
    return find_or_add(peer).handles[peer_metric_index(which)];
  }
  /// Removes the series of peers that were not used since the last call.
  void end_round() {
    for (const auto& e : entries_)
      if (e.round != round_) registry_->remove_peer(e.peer);
    std::erase_if(entries_, [this](const entry& e) { return e.round != round_; });
    ++round_;
  }
  /// Removes all series.
  void clear() {
    registry_->clear_peers();
    entries_.clear();
  }
  [[nodiscard]] std::size_t size() const noexcept { return entries_.size(); }

 private:
  struct entry {
    node_id peer;
    std::uint64_t round;  // the last round in which it was used
    std::array<gauge, peer_metric_count> handles;
  };

  const entry& find_or_add(node_id peer) {
    for (std::size_t checked = 0; checked < entries_.size(); ++checked) {
      auto& e = entries_[search_start_ < entries_.size() ? search_start_ : 0];
      if (e.peer == peer) {
        e.round = round_;
        return e;
      }
      search_start_ = search_start_ < entries_.size() ? search_start_ + 1 : 1;
    }
    return add_entry(peer);
  }
  const entry& add_entry(node_id peer) {
    if (entries_.size() == peers_max) {
      const auto oldest = std::ranges::min_element(entries_, {}, &entry::round);
      registry_->remove_peer(oldest->peer);
      entries_.erase(oldest);
    }
    entries_.push_back({peer, round_, register_gauges(peer)});
    return entries_.back();
  }
  std::array<gauge, peer_metric_count> register_gauges(node_id peer) {
    return [&]<std::size_t... Metric>(std::index_sequence<Metric...>) {
      return std::array{registry_->add_peer(peer, peer_metrics[Metric])...};
    }
    (std::make_index_sequence<peer_metric_count>{});
  }

  registry* registry_;
  std::vector<entry> entries_;
  std::size_t search_start_ = 0;  // where the next search begins
  std::uint64_t round_ = 1;
};

}  // namespace blixard::metrics
