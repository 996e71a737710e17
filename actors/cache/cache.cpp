#include "actors/cache/cache.hpp"

#include <sys/random.h>

#include <algorithm>
#include <caf/event_based_actor.hpp>
#include <span>

#include "actors/frames.hpp"
#include "actors/node_state/explanation.hpp"
#include "actors/node_state/status.hpp"
#include "actors/watchdog.hpp"
#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/uuid.hpp"
#include "runtime/consensus/controllers/place_command.hpp"
#include "runtime/describe/annotate.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/rules/cluster/drains.hpp"

namespace blixard::actors {
namespace {

using metrics::metric;

std::string random_uuid() {
  std::string out(uuid_bytes, '\0');
  CHECK_EQ(getrandom(out.data(), out.size(), 0), static_cast<ssize_t>(out.size()));
  return out;
}

/// A short-lived actor that answers `vm explain` by listing the reasons for and against each node.
/// With thousands of nodes that takes milliseconds, so it does not run on the I/O loop.
class explainer final : public caf::event_based_actor {
 public:
  explainer(caf::actor_config& config, const links& to, complete_answer request,
            std::shared_ptr<const state::ranking> found, state::node_observer node_view)
      : caf::event_based_actor(config),
        to_(to),
        request_(std::move(request)),
        found_(std::move(found)),
        node_view_(std::move(node_view)) {
    set_exception_handler(must_not_throw("explainer"));
  }

  caf::behavior make_behavior() override {
    auto& shown = *request_.partial->mutable_decision();
    shown = found_->decision();
    const auto& vm = *request_.explain;
    if (shown.node() == 0)
      state::fix_as_pinned(*request_.inventory, vm, state::reserved_node_of(vm), shown);
    describe::annotate(shown, state::names_of(*request_.inventory));
    add_local_view(node_view_, *request_.inventory, vm, shown);
    // Report the VM's current node, if it has one. The candidates show where it would be placed
    // now.
    if (request_.explain->node() != 0) shown.set_node(request_.explain->node());
    post(to_.router,
         answers{{{request_.from, answer_frame(request_.from.request, *request_.partial)}}});
    return {};
  }

 private:
  const links& to_;
  complete_answer request_;
  std::shared_ptr<const state::ranking> found_;
  state::node_observer node_view_;
};

frame_ptr command_frame(const pb::Command& c, const frame_header& header,
                        const metrics::counter& encodes) {
  auto h = header;
  h.kind = frame_kind::command;
  return frame::make(h, encode_command(c, encodes));
}

}  // namespace

cache::cache(caf::actor_config& config, host* where, const links& to, shared_info& info)
    : hosted(config, where),
      to_(to),
      info_(info),
      inventory_(std::make_shared<state::inventory>()),
      encodes_(info.registry->counter<metric::raft_command_encodes>()) {
  set_exception_handler(must_not_throw("cache"));
  bind(*info.registry, metrics::cache_name::summary, summaries_.stats());
  bind(*info.registry, metrics::cache_name::placement, placements_.stats());
  bind(*info.registry, metrics::cache_name::peer, peers_.stats());
}

void cache::bind(metrics::registry& r, metrics::cache_name name,
                 const blixard::cache::cache_stats& s) {
  const auto reader = [](const blixard::cache::stat& value) {
    return [&value] { return static_cast<double>(value.get()); };
  };
  bindings_.push_back(r.bind<metric::cache_hits>(reader(s.hits), name));
  bindings_.push_back(r.bind<metric::cache_renewals>(reader(s.renewals), name));
  bindings_.push_back(r.bind<metric::cache_misses>(reader(s.misses), name));
  bindings_.push_back(r.bind<metric::cache_waits>(reader(s.waited), name));
  bindings_.push_back(r.bind<metric::cache_evictions>(reader(s.evictions), name));
  bindings_.push_back(r.bind<metric::cache_invalidations>(reader(s.invalidations), name));
  bindings_.push_back(r.bind<metric::cache_in_flight>(reader(s.in_flight), name));
  bindings_.push_back(r.bind<metric::cache_entries>(reader(s.size), name));
}

cache::behavior_type cache::make_behavior() {
  return {
      [this](const plan_command& command) { plan_create(command); },
      [this](const complete_answer& request) { complete(request); },
      [this](const inventory_changed& change) { inventory_ = change.inventory; },
      [this](const local_query& q) { stats(q); },
      [this](const plan_result& found) { on_plan_result(found); },
  };
}

// ---------------------------------------------------------------- placement

void cache::request_placement(const inventory_ptr& in, const pb::VmSpec& spec,
                              const state::plan_options& options, continuation then) {
  const auto waiter = ++last_waiter_;
  auto answer = placements_.lookup_or_plan(in, spec, options, waiter, net::monotonic_ns());
  if (const auto* known = std::get_if<found_ptr>(&answer)) {
    std::visit([&](const auto& r) { resume_request(r, *known); }, then);
    return;
  }
  waiting_.emplace(waiter, std::move(then));
  if (auto* job = std::get_if<plan_job_ptr>(&answer))
    send(to_.planner, plan_request{std::move(*job)});
}

void cache::on_plan_result(const plan_result& found) {
  for (const auto waiter : placements_.finish(*found.job, found.found, net::monotonic_ns())) {
    const auto node = waiting_.extract(waiter);
    CHECK(!node.empty());
    std::visit([&](const auto& r) { resume_request(r, found.found); }, node.mapped());
  }
}

void cache::plan_create(const plan_command& command) {
  if (command.from.is_late(net::monotonic_ns())) return;
  auto c = std::make_shared<pb::Command>();
  const bool is_valid = parse(*c, command.frame->body());
  if (is_valid && !c->has_vm_create() &&
      state::add_voters(*inventory_, current_node_view(info_), *c))
    return send(to_.raft,
                proposals{{{command.from, command_frame(*c, command.frame->header(), encodes_)}}});
  if (!is_valid || !c->has_vm_create()) {
    send(to_.router,
         answers{{{command.from, error_answer(command.from.request,
                                              make_error(errc::invalid_argument,
                                                         "this command does not support a dry run"),
                                              info_.self)}}});
    return;
  }
  c->mutable_vm_create()->clear_decision();  // never trust a decision from the client
  auto spec = c->vm_create().spec();
  state::fill_defaults(spec);
  // Do not plan an invalid spec, which could take unbounded time. The state machine rejects the
  // command, with the reason, when it applies it.
  pending_create wanted{command.from, command.frame, std::move(c)};
  if (!state::validate(spec, inventory_->level)) return resume_request(wanted, nullptr);
  request_placement(inventory_, spec, consensus::logged_plan_options(), std::move(wanted));
}

/// Always generates the ids here. A client that could choose the id of another tenant's disk would
/// gain access to that disk's file.
void cache::resume_request(const pending_create& r, const found_ptr& found) {
  auto& create = *r.command->mutable_vm_create();
  if (found) *create.mutable_decision() = consensus::decision_for_log(found->decision());
  create.set_uuid(random_uuid());
  create.set_disk_id(random_uuid());
  proposals out;
  out.list.push_back({r.from, command_frame(*r.command, r.frame->header(), encodes_)});
  send(to_.raft, std::move(out));
}

// ---------------------------------------------------------------- answers

void cache::complete(const complete_answer& request) {
  if (request.from.is_late(net::monotonic_ns())) return;
  if (request.explain) {
    const auto& vm = *request.explain;
    const auto locations = state::locations_of(vm, *request.inventory);
    request_placement(request.inventory, vm.spec(),
                      {.avoid = state::gave_up(vm),
                       .locations = locations,
                       .resident = state::reserved_node_of(vm)},
                      request);
    return;
  }
  auto& a = *request.partial;
  const auto summary = summaries_.get(*request.inventory, node_id{}, net::monotonic_ns());
  if (summary) {
    auto& shown = *a.mutable_status()->mutable_summary();
    auto merged = *summary;
    // The node-state actor has already counted the healthy nodes and their resources, as seen from
    // this node.
    merged.set_nodes_healthy(shown.nodes_healthy());
    *merged.mutable_total() = shown.total();
    *merged.mutable_used() = shown.used();
    shown = std::move(merged);
  }
  fill_links(*a.mutable_status());
  send(to_.router, answers{{{request.from, answer_frame(request.from.request, a)}}});
}

void cache::resume_request(const complete_answer& r, const found_ptr& found) {
  system().spawn<explainer>(to_, r, found, current_node_view(info_));
}

void cache::fill_links(pb::ClusterStatus& status) {
  const auto now = net::monotonic_ns();
  // Record each measurement only once, so that it expires if the router does not renew it.
  if (auto view = info_.links.load(); view && view != recorded_links_) {
    // Forget nodes that are no longer peers.
    if (recorded_links_)
      for (const auto& old : recorded_links_->links)
        if (std::ranges::none_of(view->links, [&](const auto& l) { return l.node == old.node; }))
          peers_.invalidate(old.node);
    for (const auto& l : view->links)
      peers_.record(l.node, l.connected && !l.silent, l.rtt_us, now);
    recorded_links_ = std::move(view);
  }
  for (auto& m : *status.mutable_members()) {
    if (node_id{m.id()} == info_.self) continue;
    const auto* link = peers_.get(node_id{m.id()}, now);
    m.set_quality(std::string{
        to_string(link != nullptr ? link->quality : blixard::cache::link_quality::disconnected)});
    m.set_rtt_us(link != nullptr ? link->rtt_us : 0);
  }
}

void cache::stats(const local_query& q) {
  pb::Answer a;
  a.set_node(info_.self.value());
  a.set_term(info_.flags->term().value());
  a.set_index(info_.flags->state().applied.value());
  auto& out = *a.mutable_caches();
  using blixard::cache::append_stats;
  append_stats("summary", summaries_.stats(), summaries_.capacity(), out);
  append_stats("placement", placements_.stats(), placements_.capacity(), out);
  append_stats("peer", peers_.stats(), peers_.capacity(), out);
  send(to_.router, answers{{{q.from, answer_frame(q.from.request, a)}}});
}

}  // namespace blixard::actors
