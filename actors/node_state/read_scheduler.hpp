// Which reads node-state answers in this turn of the loop, and which wait.
//
// An answer may be thousands of times as long as its question. So a read is evaluated only where
// its asker takes the answer, and where this turn has time for it; else the question waits, which
// costs next to nothing. Who asks for little does not wait for who asks for much.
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

/// Where an answer goes: to a connection of this node, to the peer that passed the question on, or,
/// with neither, to an actor of this node.
struct caller {
  node_id peer;
  connection_id connection;
  friend auto operator<=>(const caller&, const caller&) = default;
};

class read_scheduler {
 public:
  /// What reads may take of one turn: bytes of answers, or time. The one that goes beyond is the
  /// last.
  static constexpr std::size_t turn_max_bytes = 1 * limits::MiB;
  static constexpr std::uint64_t turn_max_ns = 100'000;
  /// How many lists are being made: each keeps what it has, and a view of the state. Others wait as
  /// questions.
  static constexpr std::size_t lists_max = 4;

  /// `takes_answers`: whether more should be made for a connection or peer; null: always.
  explicit read_scheduler(std::function<bool(const caller&)> takes_answers)
      : takes_answers_(std::move(takes_answers)) {}

  /// Nothing stands before one of `from`, and there is room and time for it.
  [[nodiscard]] bool is_due(const origin& from) const;
  /// False: too many wait already.
  [[nodiscard]] bool wait(const origin& from, const frame_ptr& query, bool for_a_list);
  void spend(std::size_t bytes, std::uint64_t ns = 0) noexcept {
    bytes_ += bytes;
    ns_ += ns;
  }
  /// Forgets those of which nobody waits for the answer any more.
  void expire(std::uint64_t now_ns);

  [[nodiscard]] bool lists_are_full() const noexcept {
    return lists_->being_made.load(std::memory_order_relaxed) >= lists_max;
  }
  [[nodiscard]] const std::shared_ptr<list_turns>& lists() const noexcept { return lists_; }
  /// The state that they show was replaced.
  void drop_lists();

  /// What was queued in this turn has been sent, as far as the sockets took it: some may have room
  /// again. Those that waited have a share of their own, so that who asks next does not wait
  /// because of them. Calls evaluate(const read_request&) for each that is due.
  template <class Evaluate>
  void end_turn(std::uint64_t now_ns, const Evaluate& evaluate) {
    bytes_ = ns_ = 0;
    if (reads_.empty() && lists_waiting_.empty()) return;
    const auto room = [this](const caller& who) { return has_room(who); };
    const auto serve = [&](auto& waiting, const auto& more) {
      if (more())
        waiting.serve(room, [&](const read_request& r) {
          if (!r.from.is_late(now_ns)) evaluate(r);
          return more();
        });
    };
    serve(reads_, [this] { return !is_over(); });
    serve(lists_waiting_, [this] { return !lists_are_full() && !is_over(); });
    bytes_ = ns_ = 0;
  }

 private:
  [[nodiscard]] bool is_over() const noexcept {
    return bytes_ >= turn_max_bytes || ns_ >= turn_max_ns;
  }
  [[nodiscard]] bool has_room(const caller& who) const;

  std::function<bool(const caller&)> takes_answers_;
  std::size_t bytes_ = 0;  // this turn's
  std::uint64_t ns_ = 0;
  routing::caller_queue<caller, read_request> reads_;  // with the next: limits::reads_max
  routing::caller_queue<caller, read_request> lists_waiting_;
  std::shared_ptr<list_turns> lists_ = std::make_shared<list_turns>();
};

}  // namespace blixard::actors
