// Commands that this node has put into the log, and whose outcome nobody knows yet.
//
// An index decides: what is committed there is the command, or another leader's entry took its
// place and it never will be applied.
#pragma once

#include <algorithm>
#include <deque>

#include "runtime/consensus/member/envelopes.hpp"

namespace blixard::consensus {

class waiting_commands {
 public:
  struct one {
    log_index index;
    blixard::term term;
    origin from;
    std::uint64_t accepted_ns = 0;
  };

  [[nodiscard]] std::size_t size() const noexcept { return all_.size(); }

  // What an earlier leadership of this node proposed may still wait for its outcome at a higher
  // index: another leader has cut it from the log, and only what is committed in its place decides.
  void add(const one& c) {
    all_.insert(std::ranges::upper_bound(all_, c.index, {}, &one::index), c);
  }

  /// `e` is committed. Calls applied(one) for the command that it is, lost(one) for those whose
  /// place has been taken.
  template <class Applied, class Lost>
  void settle(const entry& e, const Applied& applied, const Lost& lost) {
    for (; !all_.empty() && all_.front().index <= e.index; all_.pop_front()) {
      const auto& c = all_.front();
      if (c.index == e.index && c.term == e.term)
        applied(c);
      else
        lost(c);
    }
  }
  /// No log has an entry behind one of a higher term. What still waits stands behind what was
  /// committed last: of a lower term, it never will be, and nothing more need be committed to know
  /// it.
  template <class Lost>
  void settle_overtaken(blixard::term committed, const Lost& lost) {
    if (committed <= committed_term_) return;
    committed_term_ = committed;
    std::erase_if(all_, [&](const one& c) {
      if (c.term < committed) lost(c);
      return c.term < committed;
    });
  }
  /// Takes out all up to `through`.
  template <class Each>
  void forget(log_index through, const Each& each) {
    for (; !all_.empty() && all_.front().index <= through; all_.pop_front()) each(all_.front());
  }

 private:
  std::deque<one> all_;           // ascending by index
  blixard::term committed_term_;  // the highest that a committed entry had
};

}  // namespace blixard::consensus
