#include "actors/host/lease.hpp"

#include <spdlog/spdlog.h>

#include "actors/frames.hpp"
#include "actors/watchdog.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/host_clock.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/consensus/member/lease_codec.hpp"

namespace blixard::actors {

lease_keeper::lease_keeper(caf::actor_config& config, host* where, const links& to,
                           shared_info& info, vm::lease_page page)
    : hosted(config, where),
      to_(to),
      info_(info),
      page_(std::move(page)),
      lease_({.usual_ns = to_ns(limits::lease_duration),
              .renew_ns = to_ns(limits::lease_renew_every)}),
      contact_(to_ns(limits::lease_renew_every), vm::boottime_ns()),
      remaining_(info.registry->gauge<metrics::metric::vm_lease_remaining>()) {
  set_exception_handler(must_not_throw("lease"));
  publish();
}

lease_keeper::behavior_type lease_keeper::make_behavior() {
  return {
      [this](const lease_terms& terms) { set_terms(terms); },
      [this](const lease_granted& g) { granted(g); },
      [this](longer_lease_atom) {
        lease_.accept_longer_lease();
        tick();
      },
      [this](tick_atom) { tick(); },
  };
}

void lease_keeper::set_terms(const lease_terms& terms) {
  terms_ = terms;
  lease_.set_usual_duration(terms.usual_ns);
  if (terms.incarnation != lease_.incarnation() || terms.has_stale_vms != lease_.has_stale_vms())
    lease_.begin(terms.incarnation, !terms.has_stale_vms);
  tick();
}

void lease_keeper::tick() {
  stuck_ = worker::check_all(monotonic_ms());
  const auto leader = info_.flags->leader();
  const auto now = vm::boottime_ns();
  if (lease_.should_request(leader, now))
    request(leader, {info_.self, lease_.incarnation(), now, report(now)});
  else if (lease_.should_report(leader, now))
    request(leader, {info_.self, 0, now, report(now)});
  if (!info_.witness && contact_.should_tell_voters(now))
    if (const auto raft = info_.raft.load())
      for (const auto voter : raft->conf.voters)
        if (voter != leader && voter != info_.self)
          request(voter, {info_.self, 0, now, report(now)});
  publish();
}

host_report lease_keeper::report(std::uint64_t now_ns) const {
  host_report out;
  out.clock = read_host_clock();
  out.stuck = stuck_;
  if (const auto view = info_.links.load()) out.paths = view->paths;
  out.paths.is_unsteady = out.paths.is_unsteady || contact_.is_unsteady(now_ns);
  if (const auto raft = info_.raft.load()) {
    out.drive = raft->drive;
    out.paths.stranded = raft->hosts.stranded();
  }
  return out;
}

void lease_keeper::request(node_id to, const consensus::lease_request& what) {
  auto frame = frame::make({.kind = frame_kind::lease, .cls = priority::high, .target = to},
                           consensus::encode_lease_request(what));
  if (to == info_.self)
    send(to_.raft, lease_frame{info_.self, std::move(frame)});
  else
    send(to_.router, to_peers{{{to, false, std::move(frame)}}});
}

void lease_keeper::granted(const lease_granted& g) {
  pb::LeaseGrant grant;
  if (!parse(grant, g.frame->body())) return;
  contact_.answered(vm::boottime_ns());
  if (grant.clock().epoch() != 0 && g.from == info_.flags->leader())
    info_.clock.store(std::make_shared<const consensus::running_clock>(
        consensus::running_clock::of(grant.clock(), boottime_ms())));
  if (!grant.registered()) return;
  const auto lease_ns = grant.duration_ms() * 1'000'000;
  const auto until =
      lease_.granted({g.from, grant.incarnation(), grant.sent_ns(), lease_ns}, vm::boottime_ns());
  if (!until) return;
  page_.extend(lease_.incarnation(), *until);
  publish();
  if (lease_.accepts_longer_lease() && lease_ns > to_ns(limits::lease_duration))
    info_.plan.store(longer_lease_state::granted, std::memory_order_release);
}

/// Publishes the lease state, so that the log and the node-state actor's answers can explain why
/// VMs are frozen.
void lease_keeper::publish() {
  const auto ends = page_.current().deadline_ns;
  const auto now = vm::boottime_ns();
  info_.lease_ends_ns.store(ends, std::memory_order_relaxed);
  remaining_.set((static_cast<double>(ends) - static_cast<double>(now)) / 1e9);
  const bool has_lease = now < ends;
  if (has_lease == std::exchange(had_lease_, has_lease)) return;
  if (has_lease)
    spdlog::info("this node has a lease: it may run VMs");
  else if (const auto raft = info_.raft.load(); raft && raft->drive.is_hung())
    spdlog::warn("this node's lease has expired while its drive hangs: its VMs ({}) are frozen",
                 terms_.vms);
  else
    spdlog::warn(
        "this node's lease has expired and no leader has renewed it: its VMs ({}) are frozen, "
        "because they may be started elsewhere. They resume once a majority of the members is up "
        "and connected",
        terms_.vms);
}

}  // namespace blixard::actors
