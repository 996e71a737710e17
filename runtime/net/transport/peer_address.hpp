// Chooses where to dial a peer: at the address recorded in the cluster state, or at the address
// that the peer reported.
//
// The recorded address may be out of date. A node whose address has changed updates the state, but
// that needs a leader, and electing one may need this very node's vote. An address from the peer's
// hello, or one at which the peer answered a query, is therefore tried too. That address may also
// be wrong: a node behind a proxy does not know how others reach it, and an earlier incarnation may
// still report its old address. If nothing answers, or the handshake shows a different node, the
// next attempt uses the other address.
#pragma once

#include <optional>

#include "runtime/base/faults/injected_recovery_bugs.hpp"
#include "runtime/net/io/address.hpp"

namespace blixard::net {

class peer_address {
 public:
  [[nodiscard]] const address& now() const noexcept {
    return use_reported_ ? *reported_ : recorded_;
  }

  /// Sets the address from the state. Returns true if the peer should be redialled immediately. An
  /// established connection (`connected`) to the reported address is kept, because the log may be
  /// replaying an older address.
  [[nodiscard]] bool set_recorded(const address& where, bool connected) {
    if (recorded_ == where) return false;
    recorded_ = where;
    if (connected && use_reported_) return false;
    use_reported_ = false;
    return true;
  }
  /// Sets the address that the peer reported. Returns true if the peer should be redialled
  /// immediately.
  [[nodiscard]] bool set_reported(const address& where, bool connected) {
    if (injected(recovery_bug::moved_peer_unheard)) return false;
    const address before = now();
    reported_ = where;
    if (connected) return false;
    use_reported_ = where != recorded_;
    return now() != before;
  }
  /// Switches to the other address, if there is one, after a failed attempt.
  void failed() noexcept { use_reported_ = reported_ && *reported_ != recorded_ && !use_reported_; }

 private:
  address recorded_;
  std::optional<address> reported_;
  bool use_reported_ = false;
};

}  // namespace blixard::net
