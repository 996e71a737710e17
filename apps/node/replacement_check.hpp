// Finds out that another data directory has taken over this node's id, or that it was removed.
//
// A node that hangs for longer than its lease is declared down, and then a process with an empty
// disk may join under its id (actors/README.md). From there on the members speak to that one: what
// the former one sends is answered to somebody else, and it would look for a leader for ever. So
// while it knows none it asks the members as a client, who gets the answers on the connection that
// it made: from which disk is my id registered?
//
//   here, applied up to i       this id is registered from this disk
//   a member, applied up to j   it is registered from another one, and j > i
//
// Both are committed states of one log, so the other disk came later, and for good: one answer is
// enough. An older or equal state, this disk, no answer: nothing is known. VMs need no care: the
// other disk could register only when the lease of this one had ended (machine::node_register).
//
// The same where the other process is gone by now, as after a start with a file system that was not
// mounted: the leader speaks to this one, but its log lacks what the other has acknowledged, and it
// never gets on. So whoever is not registered asks, too.
//
// A witness registers no disk, and has no state to compare with. Its admission brings the disk, and
// the members keep those that it replaced (`former_disks`): a witness that is named among them was
// replaced, whatever else the member who says so has missed.
//
// In the same way a node hears that its id has left the cluster. One that campaigns is told so
// anyway (consensus::membership::tell_removed); a witness and a learner never do, and would wait
// for ever.
//
// And one that is registered at another address than its own has that changed. Whoever it has
// dialled knows already (runtime/net/transport/peer_address.hpp); clients and those to come do not.
//
// A witness also has its name noted, where the members know it by another one or by none: it was
// renamed, or has joined before they could keep names.
//
// Limits: 16 former disks are kept.
#pragma once

#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/net/tls/tls_credentials.hpp"

namespace blixard::apps {

/// Whether a member's answer to "who is this node" says that another disk came after `disk`, which
/// was registered at `applied` or before.
[[nodiscard]] bool names_successor(const pb::Answer& answer, node_id self, std::uint64_t disk,
                                   log_index applied);

/// The same for a witness: whether that answer lists `disk` among those that others have replaced.
[[nodiscard]] bool names_as_former(const pb::Answer& answer, node_id self, std::uint64_t disk);

/// Whether that answer says that this node has left the cluster after `applied`, when it was in it.
/// One that has applied nothing may have joined again since that.
[[nodiscard]] bool names_as_left(const pb::Answer& answer, node_id self, log_index applied);

/// Whether that answer says that this node, with this disk, is a member at another address.
[[nodiscard]] bool names_elsewhere(const pb::Answer& answer, node_id self, std::uint64_t disk,
                                   const std::string& address);

/// Looks every two seconds, in a thread of its own, and asks at the second look without a leader or
/// a registration.
class succession_watch {
 public:
  /// `info` outlives this object; `disk` is that of this node's lease page, `address` and `name`
  /// what others are told. `found` is called in the thread, once, with the reason for a person.
  /// `tls`: as whom to ask; null: without TLS.
  succession_watch(const actors::shared_info& info, std::uint64_t disk, std::string address,
                   std::string name, std::shared_ptr<net::tls_credentials> tls,
                   std::function<void(const std::string&)> found);
  /// Returns within three seconds, mostly at once.
  ~succession_watch();
  succession_watch(const succession_watch&) = delete;
  succession_watch& operator=(const succession_watch&) = delete;

 private:
  void run();
  [[nodiscard]] bool wait();
  [[nodiscard]] bool is_lonely() const;
  /// Why this node is none any more; empty: nobody says so.
  [[nodiscard]] std::string ask_members();
  void tell_address(const endpoint& member, const slice& question) const;
  /// False: that is still to be done.
  [[nodiscard]] bool tell_name() const;

  const actors::shared_info& info_;
  const std::uint64_t disk_;
  const std::string address_;
  const std::string name_;
  const std::shared_ptr<net::tls_credentials> tls_;
  const std::function<void(const std::string&)> found_;
  std::mutex lock_;
  std::condition_variable changed_;
  bool ended_ = false;  // under lock_
  std::thread thread_;
};

}  // namespace blixard::apps
