// Detects that another data directory has taken over this node's id, or that the node was removed.
//
// A node that hangs for longer than its lease is declared down, and a process with an empty disk
// may then join under its id (actors/README.md). From then on the members send their replies to the
// new process, so the old one would search for a leader forever. A node without a leader therefore
// connects to the members as a client, which gets replies on its own connection, and asks from
// which disk its id is registered:
//
//   this node, applied up to i   the id is registered from this disk
//   a member, applied up to j    the id is registered from another disk, and j > i
//
// Both are committed states of the same log, so the other disk registered later and permanently.
// One such answer is enough. An older or equal state, the same disk or no answer proves nothing.
// The VMs need no special handling, because the other disk could register only after this one's
// lease had expired (machine::node_register).
//
// The same applies if the other process has since exited, for example after a start with an
// unmounted file system. The leader then talks to this process, but its log lacks entries that the
// other process acknowledged, so it never catches up. A node that is not registered therefore also
// asks.
//
// A witness registers no disk and has no state to compare. Its disk is recorded when it is
// admitted, and the members keep the last 16 disks that were replaced (`former_disks`). A witness
// whose disk is in that list has been replaced, however far behind the answering member is.
//
// The check has three more purposes:
//
// - It detects that this node was removed. A node that campaigns is notified anyway
//   (consensus::membership), but witnesses and learners never campaign and would wait forever.
// - It corrects this node's registered address. Peers that this node has connected to already have
//   the new address (runtime/net/transport/peer_address.hpp), but clients and future members do
//   not.
// - It keeps a witness's name and its host's addresses up to date, because a witness does not
//   register. The other hosts keep their guests away from those addresses.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/worker.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/net/tls/tls_credentials.hpp"

namespace blixard::apps {

/// Returns true if a member's `node_show` answer shows that another disk replaced `disk`, which was
/// registered at or before `applied`.
[[nodiscard]] bool shows_replacement(const pb::Answer& answer, node_id self, std::uint64_t disk,
                                     log_index applied);

/// The equivalent for a witness: returns true if the answer lists `disk` among the replaced disks.
[[nodiscard]] bool shows_former_disk(const pb::Answer& answer, node_id self, std::uint64_t disk);

/// Returns true if the answer shows that this node left the cluster after `applied`, when it was
/// still a member. Returns false if the node has applied nothing, because it may have rejoined
/// since.
[[nodiscard]] bool shows_removal(const pb::Answer& answer, node_id self, log_index applied);

/// Returns true if the answer lists this node, with this disk, as a member at a different address.
[[nodiscard]] bool shows_other_address(const pb::Answer& answer, node_id self, std::uint64_t disk,
                                       const std::string& address);

/// Checks every two seconds, on its own thread. Queries the members once two consecutive checks
/// have found no leader or no registration.
class replacement_check {
 public:
  /// `info` must outlive this object. `disk` comes from this node's lease page; `address` and
  /// `name` are the advertised values. `tls` holds the credentials for the queries, and is null
  /// without TLS. `found` is called at most once, on the check's thread, with a message for the
  /// user.
  replacement_check(const actors::shared_info& info, std::uint64_t disk, std::string address,
                    std::string name, std::shared_ptr<net::tls_credentials> tls,
                    std::function<void(const std::string&)> found);

 private:
  void run();
  [[nodiscard]] bool is_isolated() const;
  /// Returns why this node is no longer a member, or an empty string if no member reports that.
  [[nodiscard]] std::string query_members();
  void update_address(const endpoint& member, const slice& question) const;
  /// Returns false if the update must be retried.
  [[nodiscard]] bool update_witness(const pb::HostAddresses& addresses) const;

  const actors::shared_info& info_;
  const std::uint64_t disk_;
  const std::string address_;
  const std::string name_;
  const std::shared_ptr<net::tls_credentials> tls_;
  const std::function<void(const std::string&)> on_found_;
  worker worker_{"blixard-succ"};  // a stop takes at most three seconds
};

}  // namespace blixard::apps
