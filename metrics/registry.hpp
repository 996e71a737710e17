// The registry of a node's metrics. It hands out handles at startup and sums their cells on each
// scrape.
//
// It implements prometheus::Collectable directly, because prometheus-cpp's Family looks up labels
// and takes a lock for each event (measurements are in README.md). A scrape only reads atomics and
// never waits for an actor, so it works even if the actor system hangs.
#pragma once

#include <prometheus/collectable.h>

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

#include "messages/check.hpp"
#include "messages/ids.hpp"
#include "metrics/catalogue.hpp"
#include "metrics/instruments.hpp"

namespace blixard::metrics {

/// The index of a label value: an enumerator of the label's enum (see `label` in catalogue.hpp), or
/// its number.
template <class T>
concept label_value = std::is_enum_v<T> || std::is_unsigned_v<T>;

class registry final : public prometheus::Collectable {
 public:
  /// `version` becomes a label of blixard_build_info. The constructor also binds the process
  /// metrics.
  explicit registry(std::string_view version);
  ~registry() override;
  registry(const registry&) = delete;
  registry& operator=(const registry&) = delete;

  // --- handles: any thread, constant time, valid for the registry's lifetime

  /// Returns the counter of metric M, which has no label. The compiler checks the kind.
  template <metric M>
  [[nodiscard]] metrics::counter counter() {
    static_assert(info(M).label == label::none, "this metric has a label");
    return counter_at<M>(0);
  }
  /// Returns the counter of metric M for one label value. CHECKs that the value is in range.
  template <metric M, label_value L>
  [[nodiscard]] metrics::counter counter(L value) {
    static_assert(info(M).label != label::none, "this metric has no label");
    return counter_at<M>(static_cast<std::size_t>(value));
  }
  template <metric M>
  [[nodiscard]] metrics::gauge gauge() {
    static_assert(info(M).label == label::none, "this metric has a label");
    return gauge_at<M>(0);
  }
  template <metric M, label_value L>
  [[nodiscard]] metrics::gauge gauge(L value) {
    static_assert(info(M).label != label::none && info(M).label != label::peer,
                  "this metric has no label, or one value per peer");
    return gauge_at<M>(static_cast<std::size_t>(value));
  }
  template <metric M>
  [[nodiscard]] metrics::histogram histogram() {
    static_assert(info(M).label == label::none, "this metric has a label");
    return histogram_at<M>(0);
  }
  template <metric M, label_value L>
  [[nodiscard]] metrics::histogram histogram(L value) {
    static_assert(info(M).label != label::none, "this metric has no label");
    return histogram_at<M>(static_cast<std::size_t>(value));
  }

  // --- per-peer metrics (label::peer): called on membership changes, by one thread at a time

  /// Returns one of a peer's gauges, creating all of them at 0 if the peer is new. Beyond
  /// peers_max, returns a gauge that is not exposed.
  metrics::gauge add_peer(node_id peer, metric which = metric::raft_follower_lag);
  /// Removes a peer's series. Its handles become invalid, because its slot may be reused.
  void remove_peer(node_id peer);
  /// Removes all peer series. Called when this node steps down and stops tracking followers.
  void clear_peers();

  // --- values stored elsewhere

  /// Unbinds the function when destroyed. Must be destroyed before the registry.
  class [[nodiscard]] binding {
   public:
    binding() noexcept = default;
    binding(binding&& o) noexcept;
    binding& operator=(binding&& o) noexcept;
    ~binding();

   private:
    friend class registry;
    binding(registry* owner, std::size_t series) noexcept : registry_(owner), series_(series) {}
    registry* registry_ = nullptr;
    std::size_t series_ = 0;
  };
  /// Makes `read` the source of a counter or gauge. It is called on each scrape, on the scraping
  /// thread, and must be quick, take no lock and not call this registry. CHECKs that the series is
  /// not already bound.
  template <metric M, label_value L = unsigned>
  binding bind(std::function<double()> read, L value = L{}) {
    static_assert(!is_histogram(info(M).kind) && info(M).label != label::peer);
    return bind_series(series_at<M>(static_cast<std::size_t>(value)), std::move(read));
  }
  /// Binds an atomic integer, which must outlive the binding.
  template <metric M, label_value L = unsigned>
  binding bind(const std::atomic<std::uint64_t>& source, L value = L{}) {
    return bind<M>(
        [&source] { return static_cast<double>(source.load(std::memory_order_relaxed)); }, value);
  }

  // --- scraping: any thread

  [[nodiscard]] std::vector<prometheus::MetricFamily> Collect() const override;
  /// Returns Prometheus text format 0.0.4, limited to the families whose name contains `filter`.
  [[nodiscard]] std::string text(std::string_view filter = {}) const;

 private:
  struct impl;

  template <metric M>
  [[nodiscard]] static std::size_t series_at(std::size_t value) {
    CHECK_LT(value, info(info(M).label).count);
    return first_series(M) + value;
  }
  template <metric M>
  [[nodiscard]] metrics::counter counter_at(std::size_t value) {
    static_assert(info(M).kind == kind::counter, "not a counter");
    return make_counter(series_at<M>(value));
  }
  template <metric M>
  [[nodiscard]] metrics::gauge gauge_at(std::size_t value) {
    static_assert(info(M).kind == kind::gauge, "not a gauge");
    return make_gauge(series_at<M>(value));
  }
  template <metric M>
  [[nodiscard]] metrics::histogram histogram_at(std::size_t value) {
    static_assert(is_histogram(info(M).kind), "not a histogram");
    return make_histogram(series_at<M>(value));
  }
  [[nodiscard]] static std::size_t first_series(metric m) noexcept;
  [[nodiscard]] metrics::counter make_counter(std::size_t series) noexcept;
  [[nodiscard]] metrics::gauge make_gauge(std::size_t series) noexcept;
  [[nodiscard]] metrics::histogram make_histogram(std::size_t series) noexcept;
  binding bind_series(std::size_t series, std::function<double()> read);
  void unbind(std::size_t series) noexcept;

  std::unique_ptr<impl> impl_;
};

}  // namespace blixard::metrics
