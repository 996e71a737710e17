#include "actors/node_state/stats_reader.hpp"

#include <utility>

#include "actors/frames.hpp"
#include "actors/node_state/state_reader.hpp"
#include "actors/post.hpp"
#include "actors/watchdog.hpp"
#include "runtime/network/host/host_network.hpp"
#include "runtime/state/core/permissions.hpp"
#include "runtime/stats/recorder.hpp"

namespace blixard::actors {

stats_reader::stats_reader(caf::actor_config& config, const links& to, origin from,
                           answer_fn answer)
    : caf::event_based_actor(config), to_(to), from_(from), answer_(std::move(answer)) {
  set_exception_handler(must_not_throw("stats reader"));
}

caf::behavior stats_reader::make_behavior() {
  post(to_.router, answers{{{from_, answer_frame(from_.request, answer_())}}});
  return {};
}

/// Answers with the statistics of this node and its VMs. A query about a single VM is answered by
/// that VM's node, unless it is addressed to this one, which may have an earlier part of the
/// history.
void state_reader::answer_stats(const origin& from, const pb::Query& q, const frame_ptr& frame) {
  const auto& subject = q.vm_figures();
  const bool is_addressed = frame->header().kind == frame_kind::local && frame->header().target;
  auto vm = is_addressed && !q.has_top() ? machine_.vm(subject.tenant(), subject.name()) : nullptr;
  if (!q.has_top() && !vm) vm = local_vm_or_forward(from, subject, "it has no statistics", frame);
  if (!q.has_top() && !vm) return;
  const auto* recorder = info_.recorder;
  if (recorder == nullptr)
    return refuse(from, make_error(errc::unsupported, "this node does not record statistics"));
  pb::Answer head;
  complete_header(head);
  head.set_index(machine_.applied_index().value());
  const auto blocked = info_.network != nullptr ? info_.network->blocked_host_access() : 0;
  auto make = [recorder, head, vm, blocked, wanted = q.top(),
               caller = machine_.permissions_of(q.who())] {
    const auto sees = [&caller](std::string_view tenant) { return caller.sees(tenant); };
    auto a = head;
    if (vm)
      *a.mutable_figures() = recorder->of(*vm, stats::this_moment());
    else
      *a.mutable_top() = recorder->top(wanted, sees, stats::this_moment());
    if (!a.top().nodes().empty())
      a.mutable_top()->mutable_nodes(0)->set_blocked_host_access(blocked);
    return a;
  };
  system_.spawn<stats_reader>(to_, from, stats_reader::answer_fn{std::move(make)});
}

}  // namespace blixard::actors
