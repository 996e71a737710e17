// Long answers that are built in steps: lists of VMs, keys and nodes, and names for completion.
//
// Listing 10,000 VMs takes milliseconds, and a selective filter may visit a million. So that other
// requests are not delayed, the caller builds the answer one short step at a time. The state keeps
// changing meanwhile, but the answer reflects the moment of the query, because the listing reads
// O(1) copies of the tables (cow_tree.hpp). Objects are encoded directly into the answer's bytes.
//
//   start ─► step ─► step ─► ... ─► take: | head | VM | VM | ... | truncated, next |
//
// Every list is paginated. `next` names the last object of a page, and a query that passes it as
// `after` continues from there. An object that exists throughout is never skipped or repeated, even
// if others are created or deleted between pages.
#pragma once

#include <cstddef>
#include <memory>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/condition.hpp"
#include "runtime/state/core/permissions.hpp"

namespace blixard::pb {
class Answer;
class Query;
class Vm;
}  // namespace blixard::pb

namespace blixard::state {

class listing {
 public:
  virtual ~listing() = default;
  listing(const listing&) = delete;
  listing& operator=(const listing&) = delete;

  /// Runs one step, which takes tens of microseconds. Returns false when the answer is complete.
  [[nodiscard]] virtual bool proceed() = 0;
  /// Returns the size of the answer so far.
  [[nodiscard]] virtual std::size_t bytes() const noexcept = 0;
  /// Returns the encoded answer as chunks, which the sender concatenates. `head` holds the fields
  /// other than the result. Call it once, after the last step.
  [[nodiscard]] virtual std::vector<slice> take(const pb::Answer& head) = 0;

 protected:
  listing() = default;
};

/// Information from the answering node that a listing shows in addition to the replicated state.
struct list_options {
  /// A node without a lease, whose VMs are shown as not running; 0 if there is none.
  node_id without_lease;
  std::int64_t since_ms = 0;       // when that lease expired (Unix time); 0 if unknown
  node_observer observer;          // observations of the nodes
  permissions caller_permissions;  // set by the state machine from pb::Query.who
  std::int64_t now_ms = 0;         // the answering node's clock (Unix time); 0 if unknown
};

/// Shows the VM as frozen or not running, because its node has no lease. Without a majority, this
/// cannot be recorded in the log.
void show_without_lease(pb::Vm& vm, std::int64_t since_ms);
/// Shows that the VM's node is unreachable, so the VM may or may not be running.
void show_unreachable(pb::Vm& vm, const describe::namer& names);

}  // namespace blixard::state
