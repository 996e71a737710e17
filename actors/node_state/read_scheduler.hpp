// Decides which reads the node-state actor answers in the current loop iteration (turn), and which
// have to wait.
//
// An answer can be thousands of times larger than its query. A read is therefore evaluated only if
// the caller can accept the answer and the turn has budget left. Otherwise the query waits, which
// costs almost nothing. A caller with small queries does not wait behind a caller with large ones.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <utility>

#include "actors/node_state/list_worker.hpp"
#include "messages/limits.hpp"
#include "runtime/net/routing/caller_queue.hpp"

namespace blixard::actors {

/// The destination of an answer: a client connection, the peer that forwarded the query, or, if
/// both are 0, an actor on this node.
struct caller {
  node_id peer;
  connection_id connection;
  friend auto operator<=>(const caller&, const caller&) = default;
};

class read_scheduler {
 public:
  /// The budget for reads in one turn, in answer bytes and in time. The read that exceeds either
  /// limit is the last one in the turn.
  static constexpr std::size_t turn_max_bytes = 1 * limits::MiB;
  static constexpr std::uint64_t turn_max_ns = 100'000;
  /// The maximum number of lists built concurrently. Each holds its partial result and a view of
  /// the state. Further lists wait as queries.
  static constexpr std::size_t lists_max = 4;

  /// `accepts_answers` returns whether a connection or peer can accept more answers; null means
  /// always.
  explicit read_scheduler(std::function<bool(const caller&)> accepts_answers)
      : accepts_answers_(std::move(accepts_answers)) {}

  /// Returns true if a read from `from` can run now: no earlier read from that caller is waiting,
  /// the caller can accept the answer, and the turn has budget left.
  [[nodiscard]] bool is_due(const origin& from) const;
  /// Queues a read. Returns false if too many reads are already waiting.
  [[nodiscard]] bool wait(const origin& from, const frame_ptr& query, bool is_list);
  void spend(std::size_t bytes, std::uint64_t ns = 0) noexcept {
    bytes_ += bytes;
    ns_ += ns;
  }
  /// Drops the reads whose deadline has passed.
  void expire(std::uint64_t now_ns);

  [[nodiscard]] bool lists_are_full() const noexcept {
    return lists_->in_progress.load(std::memory_order_relaxed) >= lists_max;
  }
  [[nodiscard]] const std::shared_ptr<list_workers>& lists() const noexcept { return lists_; }
  /// Cancels the lists in progress, because the state that they read was replaced.
  void drop_lists();

  /// Calls evaluate(const read_request&) for each waiting read that can run. At the end of a turn
  /// the queued answers have been written to the sockets, so some callers may accept more. Waiting
  /// reads get a separate budget, so they do not delay the reads of the next turn.
  template <class Evaluate>
  void end_turn(std::uint64_t now_ns, const Evaluate& evaluate) {
    bytes_ = ns_ = 0;
    if (reads_.empty() && lists_waiting_.empty()) return;
    const auto accepts = [this](const caller& who) { return can_accept(who); };
    const auto serve = [&](auto& waiting, const auto& more) {
      if (more())
        waiting.serve(accepts, [&](const read_request& r) {
          if (!r.from.is_late(now_ns)) evaluate(r);
          return more();
        });
    };
    serve(reads_, [this] { return !is_budget_spent(); });
    serve(lists_waiting_, [this] { return !lists_are_full() && !is_budget_spent(); });
    bytes_ = ns_ = 0;
  }

 private:
  [[nodiscard]] bool is_budget_spent() const noexcept {
    return bytes_ >= turn_max_bytes || ns_ >= turn_max_ns;
  }
  [[nodiscard]] bool can_accept(const caller& who) const;

  std::function<bool(const caller&)> accepts_answers_;
  std::size_t bytes_ = 0;  // spent in this turn
  std::uint64_t ns_ = 0;
  /// Together with lists_waiting_, holds at most limits::reads_max reads.
  routing::caller_queue<caller, read_request> reads_;
  routing::caller_queue<caller, read_request> lists_waiting_;
  std::shared_ptr<list_workers> lists_ = std::make_shared<list_workers>();
};

}  // namespace blixard::actors
