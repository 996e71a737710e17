// The long answers: lists of VMs, keys and nodes, and names for completion, made in pieces.
//
// An answer of 10,000 VMs takes milliseconds, and a filter that matches little looks at a million
// of them. Whoever has others to serve does a little of it at a time (go_on) and is told when it is
// whole. Meanwhile the state goes on; the answer is of the moment at which it was asked for, since
// it reads copies of the tables, which cost nothing (cow_tree.hpp). Objects are encoded from where
// they stand straight into the answer's bytes.
//
//   start ─► go_on ─► go_on ─► ... ─► take: | head | VM | VM | ... | truncated, next |
//
// Every list has pages. `next` names the last object of an answer; the question that has it as
// `after` goes on behind it, whatever came and went meanwhile: nothing that stayed is left out or
// comes twice.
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

  /// Looks at some more objects, for some ten microseconds. False: that was all.
  [[nodiscard]] virtual bool go_on() = 0;
  /// Of the answer so far.
  [[nodiscard]] virtual std::size_t bytes() const noexcept = 0;
  /// The whole answer in its wire form; its pieces are for whoever sends it to put together.
  /// `head`: the fields beside the result. Once, when go_on() has returned false.
  [[nodiscard]] virtual std::vector<slice> take(const pb::Answer& head) = 0;

 protected:
  listing() = default;
};

/// What whoever asks is told beside the state.
struct list_options {
  /// VMs of a node without a lease are shown as what they are. 0: none.
  node_id without_lease;
  std::int64_t since_ms = 0;  // that its lease ended (unix time); 0: not known
  eyes see;                   // what nodes are
  permissions of_caller;      // the machine fills it in, by pb::Query.who
  std::int64_t now_ms = 0;    // the answering node's clock (unix time); 0: not known
};

/// Without a majority nothing tells the log that a node's VMs stand still without its lease.
void show_without_lease(pb::Vm& vm, std::int64_t since_ms);
/// Its node does not answer: it may run, or not.
void show_silent(pb::Vm& vm, const describe::namer& names);

}  // namespace blixard::state
