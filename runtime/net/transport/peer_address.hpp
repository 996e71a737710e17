// Where a peer is dialled: where the cluster's state says that it is, or where it says itself.
//
// The state may be old. A node that has moved has it changed, but that takes a leader, and to elect
// one may take the vote of just this node. So what a peer tells in its hello counts, too, and what
// somebody found out who asked there. Both may be wrong: behind a proxy a node does not know how
// others reach it, and a former life of it may still tell its own address. The handshake shows who
// answers; where that is nobody, or somebody else, the next attempt goes to the other address.
#pragma once

#include <optional>

#include "runtime/base/faults/injected_recovery_bugs.hpp"
#include "runtime/net/io/address.hpp"

namespace blixard::net {

class peer_address {
 public:
  [[nodiscard]] const address& now() const noexcept { return by_word_ ? *told_ : known_; }

  /// The state has it there. True: it is to be dialled there at once. `connected`: to now(); where
  /// only the peer has told that, it stays, since the log may tell of older days.
  [[nodiscard]] bool know(const address& where, bool connected) {
    if (known_ == where) return false;
    known_ = where;
    if (connected && by_word_) return false;
    by_word_ = false;
    return true;
  }
  /// The peer was heard of there. True: as above.
  [[nodiscard]] bool hear(const address& where, bool connected) {
    if (injected(recovery_bug::moved_peer_unheard)) return false;
    const address before = now();
    told_ = where;
    if (connected) return false;
    by_word_ = where != known_;
    return now() != before;
  }
  /// Nobody was there, or somebody else.
  void failed() noexcept { by_word_ = told_ && *told_ != known_ && !by_word_; }

 private:
  address known_;
  std::optional<address> told_;
  bool by_word_ = false;
};

}  // namespace blixard::net
