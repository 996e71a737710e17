// A node's three caches (README.md): resource summaries, placement decisions and peer connections.
//
// Each is a versioned_cache with its own key, version and limits. Summaries and decisions are
// computed from an immutable inventory that the caller passes in, so a result always has the
// version of its input.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "messages/ids.hpp"
#include "messages/limits.hpp"
#include "runtime/state/cache/versioned_cache.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/placement/ranking.hpp"

namespace blixard::pb {
class CacheStats;
class Decision;
class Summary;
class VmSpec;
}  // namespace blixard::pb

namespace blixard::cache {

/// Caches the totals of the cluster (node 0) or of one node, by the inventory's summary_version.
class summary_cache {
 public:
  using value = std::shared_ptr<const pb::Summary>;

  summary_cache();
  /// Returns the summary for this inventory. Returns null, and caches nothing, if the node is
  /// unknown.
  [[nodiscard]] value get(const state::inventory& in, node_id node, std::uint64_t now_ns);
  [[nodiscard]] const cache_stats& stats() const noexcept { return cache_.stats(); }
  [[nodiscard]] std::size_t capacity() const noexcept { return cache_.capacity(); }

 private:
  versioned_cache<node_id, value> cache_;
};

/// A placement that missed the cache. It owns all its inputs, so it can be planned elsewhere.
class plan_job {
 public:
  plan_job(std::shared_ptr<const state::inventory> in, const pb::VmSpec& spec,
           const state::plan_options& options);
  ~plan_job();

  /// Computes the result of `state::plan` as an updatable ranking. Pure; any thread may call it.
  [[nodiscard]] std::shared_ptr<state::ranking> run() const;

 private:
  friend class placement_cache;
  std::string shape_;
  std::shared_ptr<const state::inventory> in_;
  std::unique_ptr<const pb::VmSpec> spec_;
  std::vector<std::uint64_t> avoid_;      // storage for options_.avoid
  std::vector<std::uint64_t> locations_;  // storage for options_.locations
  state::plan_options options_;
  ticket flight_;  // 0 if no other caller can join this job
  waiter_id owner_ = 0;
};

/// Caches decisions by request shape and inventory version. An older entry is updated by rescoring
/// the nodes that have changed (placement/ranking.hpp). A miss is planned elsewhere, so that other
/// requests do not wait for a scan of all nodes. Callers that ask for the same shape meanwhile
/// share that scan.
class placement_cache {
 public:
  /// After `finish`, only this cache may update the ranking. A ranking that includes reasons
  /// against nodes is never updated, so any thread may read it.
  using value = std::shared_ptr<state::ranking>;
  using job = std::shared_ptr<const plan_job>;
  /// The result of `lookup_or_plan`: a decision that is valid until the next lookup, a job that the
  /// caller must run and pass to `finish`, or `joined` if such a job is already running. In the
  /// last two cases `finish` returns the waiter.
  using answer = std::variant<value, job, joined>;

  placement_cache();
  /// `in` and the data that `options` points to are needed only during the call.
  [[nodiscard]] answer lookup_or_plan(const std::shared_ptr<const state::inventory>& in,
                                      const pb::VmSpec& spec, const state::plan_options& options,
                                      waiter_id waiter, std::uint64_t now_ns);
  /// Stores the job's result. Returns all its waiters, starting with the one that created the job.
  [[nodiscard]] std::vector<waiter_id> finish(const plan_job& done, value found,
                                              std::uint64_t now_ns);
  [[nodiscard]] const cache_stats& stats() const noexcept { return cache_.stats(); }
  [[nodiscard]] std::size_t capacity() const noexcept { return cache_.capacity(); }

 private:
  versioned_cache<std::string, value> cache_;
};

/// The quality of a connection, by its round-trip time.
enum class link_quality : std::uint8_t { disconnected, poor, fair, good, excellent };

[[nodiscard]] std::string_view to_string(link_quality q) noexcept;
/// excellent: up to 2 ms; good: up to 10 ms; fair: up to 50 ms; poor: above.
[[nodiscard]] link_quality quality_of(bool connected, std::uint32_t rtt_us) noexcept;

struct peer_link {
  bool connected = false;
  std::uint32_t rtt_us = 0;  // smoothed; 0 while disconnected
  link_quality quality = link_quality::disconnected;

  friend bool operator==(const peer_link&, const peer_link&) = default;
};

/// Caches the latest measurement of the connection to each peer for 5 s. Nothing is computed on a
/// miss: an older measurement counts as unknown.
class peer_cache {
 public:
  peer_cache();
  /// Records what the transport measured.
  void record(node_id peer, bool connected, std::uint32_t rtt_us, std::uint64_t now_ns);
  /// Returns the latest measurement, or null if it has expired. Valid until the next call.
  [[nodiscard]] const peer_link* get(node_id peer, std::uint64_t now_ns);
  void invalidate(node_id peer) { cache_.invalidate(peer); }
  [[nodiscard]] const cache_stats& stats() const noexcept { return cache_.stats(); }
  [[nodiscard]] std::size_t capacity() const noexcept { return cache_.capacity(); }

 private:
  versioned_cache<node_id, peer_link> cache_;
};

/// Appends one cache's row to the answer for `cache stats`.
void append_stats(std::string_view name, const cache_stats& stats, std::size_t capacity,
                  pb::CacheStats& out);

}  // namespace blixard::cache
