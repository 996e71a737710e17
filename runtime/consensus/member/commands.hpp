// Tracks the commands that this node has appended to the log and whose outcome is not known yet.
//
// The entry that is committed at a command's index decides the outcome. Either it is the command,
// or another leader's entry has replaced the command, which will then never be applied.
#pragma once

#include <algorithm>
#include <deque>

#include "runtime/consensus/member/envelopes.hpp"

namespace blixard::consensus {

class waiting_commands {
 public:
  struct pending_command {
    log_index index;
    blixard::term term;
    origin from;
    std::uint64_t accepted_ns = 0;
  };

  /// Returns the number of operations, of which a batch has several.
  [[nodiscard]] std::size_t size() const noexcept { return operations_; }

  // Inserts in index order. A command from an earlier term of this node may still be waiting at a
  // higher index: another leader truncated it, but its outcome is open until an entry is committed
  // there.
  void add(const pending_command& c) {
    operations_ += c.from.operations();
    if (all_.empty() || all_.back().index <= c.index) return all_.push_back(c);
    all_.insert(std::ranges::upper_bound(all_, c.index, {}, &pending_command::index), c);
  }

  /// Handles the commit of `e`. Calls `applied` for the command that `e` holds, and `lost` for
  /// commands whose entries were replaced.
  template <class Applied, class Lost>
  void settle(const entry& e, const Applied& applied, const Lost& lost) {
    for (; !all_.empty() && all_.front().index <= e.index; pop()) {
      const auto& c = all_.front();
      if (c.index == e.index && c.term == e.term)
        applied(c);
      else
        lost(c);
    }
  }
  /// Calls `lost` for all waiting commands with a term below `committed`, the term of the last
  /// committed entry. These commands follow that entry, and terms never decrease along a log, so
  /// they can never be committed.
  template <class Lost>
  void settle_overtaken(blixard::term committed, const Lost& lost) {
    if (committed <= committed_term_) return;
    committed_term_ = committed;
    std::erase_if(all_, [&](const pending_command& c) {
      if (c.term >= committed) return false;
      operations_ -= c.from.operations();
      lost(c);
      return true;
    });
  }
  /// Removes all commands up to index `through` and calls `each` for them.
  template <class Each>
  void forget(log_index through, const Each& each) {
    for (; !all_.empty() && all_.front().index <= through; pop()) each(all_.front());
  }

 private:
  void pop() noexcept {
    operations_ -= all_.front().from.operations();
    all_.pop_front();
  }

  std::deque<pending_command> all_;  // sorted by index
  std::size_t operations_ = 0;
  blixard::term committed_term_;  // highest term of a committed entry
};

}  // namespace blixard::consensus
