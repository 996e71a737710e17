#include "actors/raft/raft.hpp"

#include <spdlog/spdlog.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "actors/frames.hpp"
#include "actors/watchdog.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/host_clock.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/consensus/member/lease_codec.hpp"
#include "runtime/consensus/storage/snapshots.hpp"
#include "runtime/net/io/address.hpp"
#include "runtime/net/io/loop.hpp"

namespace blixard::actors {
namespace {

using consensus::member_event;

// The leader shows a peer as unresponsive if it has received nothing from the peer for this long.
constexpr std::uint64_t active_within_ns = 1'500'000'000;

status_role role_of(raft::role r, bool voter) noexcept {
  switch (r) {
    case raft::role::leader:
      return status_role::leader;
    case raft::role::candidate:
    case raft::role::precandidate:
      return status_role::candidate;
    case raft::role::follower:
      return voter ? status_role::follower : status_role::learner;
  }
  return status_role::follower;
}

consensus::options consensus_options(raft_options& o, const shared_info& info,
                                     const raft::config& core, bool has_loop) {
  constexpr std::uint64_t day_ns = 86'400'000'000'000;
  if (const auto& in = o.incoming)
    spdlog::info("already received {} of {} bytes of the snapshot at index {}", in->received,
                 in->name.total, in->name.index.value());
  return {.cluster = info.cluster,
          .witness = info.witness,
          .tick_ns = o.tick_ns,
          .election_ticks = core.election_max_ticks,
          .adaptive_window = o.adaptive_window && has_loop,
          .buffers = o.pool == nullptr
                         ? raft::encoder::buffer_source(&buffer::make)
                         : [pool = o.pool](std::size_t n) { return pool->acquire(n); },
          .lease_ns = to_ns(limits::lease_duration),
          .lease_margin_ns = to_ns(limits::lease_margin),
          .snapshot_entries = o.snapshot_entries,
          .snapshot_every_ticks = day_ns / std::max<std::uint64_t>(o.tick_ns, 1),
          .snapshot_age_ticks = o.snapshot_age_ns / std::max<std::uint64_t>(o.tick_ns, 1),
          .snapshot_log_bytes = o.snapshot_log_bytes,
          .snapshot_rate = o.snapshot_rate,
          .incoming = std::exchange(o.incoming, std::nullopt)};
}

}  // namespace

raft_driver::raft_driver(caf::actor_config& config, host* where, const links& to, shared_info& info,
                         net::loop* loop, raft_options options, const raft::config& core_config,
                         const raft::disk_state& disk, log_index applied)
    : hosted(config, where),
      to_(to),
      info_(info),
      loop_(loop),
      options_(std::move(options)),
      lease_reads_(core_config.reads == raft::read_mode::lease),
      metrics_(*info.registry),
      peers_(*info.registry),
      member_(*this, consensus_options(options_, info, core_config, loop != nullptr), core_config,
              disk, applied) {
  set_exception_handler(must_not_throw("raft"));
  metrics_.recovering.set(member_.core().recovering());
  metrics_.rank.set(core_config.election_rank);
}

raft_driver::behavior_type raft_driver::make_behavior() {
  return {
      [this](const raft_frames& in) { member_.receive(in); },
      [this](proposals& list) { member_.propose(list); },
      [this](const persisted& p) {
        if (p.sync_ns != 0) member_.drive_synced(p.sync_ns);
        member_.persisted(p.seq);
      },
      [this](flush_atom) {
        flush_scheduled_ = false;
        member_.flush();
        publish();
      },
      [this](reads& list) { member_.submit(list); },
      [this](const applied_up_to& a) {
        metrics_.applied.set(a.index.value());
        member_.applied(a.index);
      },
      [this](const disk_space& d) { member_.disk_changed(d); },
      [this](tick_atom) {
        member_.tick();
        ++ticks_;
      },
      [this](const admin_request& request) { member_.administer(request); },
      [this](const lease_frame& f) { renew_lease(f); },
      [this](const removed_notice& n) { member_.on_removal_notice(n.from); },
      [this](leaseholders& l) {
        member_.leaseholders(l.list);
        member_.update_voter_set(std::move(l.voters));
      },
      [this](const withheld_leases& w) { member_.withhold_leases(w.nodes); },
      [this](const drive_probed& p) { member_.drive_synced(p.sync_ns); },
      [this](snapshot_stored& s) { member_.snapshot_stored(std::move(s.snap)); },
      [this](status_query& q) {
        view_changed();
        send(to_.state, std::move(q));
      },
      [this](stop_atom) { member_.stop(); },
  };
}

// ---------------------------------------------------------------- requests from the member

std::uint64_t raft_driver::now_ns() const {
  return loop_ != nullptr ? loop_->now_ns() : ticks_ * options_.tick_ns;
}

std::uint64_t raft_driver::boottime_ns() const {
  return loop_ != nullptr ? net::boottime_ns() : now_ns();
}

std::int64_t raft_driver::uptime_ms() const { return boottime_ms(); }

std::int64_t raft_driver::unix_ms() const { return unix_time_ms(); }

clock_report raft_driver::host_clock() const { return read_host_clock(); }

consensus::running_clock raft_driver::known_clock() const {
  const auto known = info_.clock.load();
  return known ? *known : consensus::running_clock{};
}

void raft_driver::flush_soon() {
  if (!std::exchange(flush_scheduled_, true)) send(this, flush_atom::value);
}

void raft_driver::persist(persist_request&& request) {
  request.asked_ns = net::monotonic_ns();
  send(to_.wal, std::move(request));
}

void raft_driver::take_snapshot(const conf_state& conf) {
  send(to_.state, actors::take_snapshot{conf});
}

std::string raft_driver::describe(const snapshot& s) const {
  return "snapshot of the state at index " + to_string(s.index) + ": " +
         std::to_string(s.data.size()) + " bytes in " + options_.snapshot_dir + "/" +
         storage::snapshot_name(s.index, s.term) + " on node " + to_string(info_.self);
}

// A node may renew only its own lease; a request on behalf of another node is dropped.
void raft_driver::renew_lease(const lease_frame& f) {
  const auto request = consensus::decode_lease_request(f.frame->body());
  if (!request) return;
  if (request->node != f.from) return metrics_.invalid.add();
  member_.submit(*request);
}

void raft_driver::grant(const consensus::lease_request& asked, std::uint64_t lease_ns) {
  pb::LeaseGrant g;
  g.set_incarnation(asked.incarnation);
  g.set_sent_ns(asked.sent_ns);
  g.set_registered(lease_ns != 0);
  g.set_duration_ms(lease_ns / 1'000'000);
  *g.mutable_clock() = member_.clock().running.stamp(uptime_ms());
  auto frame = frame::make(
      {.kind = frame_kind::lease_grant, .cls = priority::high, .target = asked.node}, to_slice(g));
  if (asked.node == info_.self)
    send(to_.lease, lease_granted{info_.self, std::move(frame)});
  else
    send(to_.router, to_peers{{{asked.node, false, std::move(frame)}}});
}

bool raft_driver::is_present(node_id id) const {
  const auto view = info_.links.load();
  return !view || std::ranges::any_of(view->links,
                                      [id](const auto& l) { return l.node == id && l.connected; });
}

tl::expected<node_id, error> raft_driver::who_is_at(const std::string& address) const {
  const auto where = net::address::parse(address);
  if (!where || !net::can_be_dialled(*where))
    return tl::unexpected(
        make_error(errc::invalid_argument,
                   "\"" + address + "\" is not an address that other nodes can connect to",
                   "an IP address and a port, such as 127.0.0.1:7002"));
  if (where->to_string() == options_.advertise) return info_.self;
  const auto host = parse_endpoint(where->to_string()).value_or(endpoint{}).host;
  if (const auto taken = info_.service_addresses.load();
      taken && std::ranges::count(*taken, host) != 0)
    return tl::unexpected(make_error(errc::invalid_argument,
                                     host + " is the floating address of a service",
                                     "give the node an address of its own; see `service list`"));
  if (const auto view = info_.links.load())
    for (const auto& l : view->links)
      if (l.connected && l.where == *where) return l.node;
  return node_id{};
}

std::uint32_t raft_driver::level() const { return info_.level.load(std::memory_order_relaxed); }

void raft_driver::refuse(const origin& to, const error& why) {
  if (to.where == origin::kind::nobody) return;
  send(to_.router, answers{{{to, error_answer(to.request, why, info_.self)}}});
}

void raft_driver::done(const origin& to, const std::string& message) {
  if (to.where == origin::kind::nobody) return;
  pb::Answer a;
  a.set_index(member_.core().commit().value());
  a.set_term(member_.core().current_term().value());
  a.set_node(info_.self.value());
  a.set_message(message);
  a.mutable_done();
  send(to_.router, answers{{{to, answer_frame(to.request, a)}}});
}

void raft_driver::route(const origin& from, frame_ptr frame) {
  send(to_.router, reroute{from, std::move(frame), node_id{}});
}

// ---------------------------------------------------------------- published state, metrics and
// logging

void raft_driver::leader_changed(node_id leader, blixard::term term) {
  if (leader && leader != last_leader_) {
    if (last_leader_) metrics_.leader_changes.add();
    last_leader_ = leader;
  }
  send<caf::message_priority::high>(to_.router, actors::leader_changed{leader, term});
}

void raft_driver::note(member_event what, node_id who, std::uint64_t a, std::uint64_t b) {
  count(what, a, b);
  if (what >= member_event::campaigns)
    log(what, who, a, b);  // the kinds before it are too frequent to log
}

void raft_driver::count(member_event what, std::uint64_t a, std::uint64_t b) {
  switch (what) {
    case member_event::payload_copied:
      return metrics_.payload_copies.add();
    case member_event::committed:
      metrics_.commit_duration.observe(a, b);
      return metrics_.applied_proposals.add(b);
    case member_event::refused:
      return metrics_.refused.add(a);
    case member_event::outcome_lost:
      return metrics_.unknown.add(a);
    case member_event::reads_by_lease:
      return metrics_.lease_reads.add(a);
    case member_event::reads_by_round:
      metrics_.read_rounds.add();
      return metrics_.reads.add(a);
    case member_event::invalid_frame:
      return metrics_.invalid.add();
    case member_event::waits_for_disk:
      return metrics_.persist_waits.add();
    case member_event::entries_encoded:
      return metrics_.entries_encoded.add(a);
    case member_event::leader_contacted:
      return metrics_.heartbeat_gap.observe(a);
    case member_event::campaigns:
      return metrics_.elections.add();
    case member_event::steps_down:
      return peers_.clear();
    case member_event::repaired:
      metrics_.recovering.set(0);
      return metrics_.repairs.add();
    case member_event::snapshot_taken:
      return metrics_.snapshots_taken.add();
    case member_event::snapshot_installed:
      return metrics_.snapshots_installed.add();
    case member_event::snapshot_started:
      return metrics_.snapshots_sent.add();
    case member_event::chunk_sent:
      return metrics_.snapshot_bytes.add(a);
    case member_event::node_down:
      return metrics_.command_encodes.add();
    case member_event::read_round_started:
    case member_event::read_round_finished:
    case member_event::leads:
    case member_event::beyond_repair:
    case member_event::snapshot_resumes:
    case member_event::snapshot_finished:
    case member_event::votes:
    case member_event::demoted:
    case member_event::hands_over:
      return;
  }
}

void raft_driver::log(member_event what, node_id who, std::uint64_t a, std::uint64_t b) const {
  if (what == member_event::leads) spdlog::info("leading in term {}", a);
  if (what == member_event::leads && b != 0)
    spdlog::warn(
        "all voters were started from copies of their data directories and have held a new "
        "election. They continue from the newest copy, which is this node's and ends at entry {}. "
        "Later writes are lost",
        b);
  if (what == member_event::steps_down) spdlog::info("no longer leading (term {})", a);
  if (what == member_event::repaired)
    spdlog::info("{} up to entry {}: this node is a full member again",
                 b != 0 ? "the old copy of the log has caught up" : "the damaged log is repaired",
                 a);
  if (what == member_event::beyond_repair)
    spdlog::error("the logs of too many members are {}, so no leader can be elected",
                  b != 0 ? "restored from possibly outdated copies" : "damaged");
  if (what == member_event::snapshot_started)
    spdlog::info("sending snapshot {} ({} bytes) to node {}", a, b, who.value());
  if (what == member_event::snapshot_resumes)
    spdlog::info("resuming the snapshot transfer to node {} at {} of {} bytes", who.value(), a, b);
  if (what == member_event::snapshot_finished && a == 0)
    spdlog::warn("the snapshot transfer to node {} did not complete", who.value());
  if (what == member_event::votes)
    spdlog::info("node {} has caught up: it becomes a voter", who.value());
  if (what == member_event::demoted)
    spdlog::info("node {} becomes a learner: other nodes vote instead", who.value());
  if (what == member_event::hands_over && a == 0)
    spdlog::warn("handing leadership to node {}, because this host's clock is wrong", who.value());
  if (what == member_event::hands_over && a != 0)
    spdlog::warn("handing leadership to node {}, because this node cannot reach node {}",
                 who.value(), a);
  if (what == member_event::node_down)
    spdlog::warn("node {} is {}: its lease has expired", who.value(), b != 0 ? "down" : "gone");
}

void raft_driver::publish() {
  const auto& core = member_.core();
  const auto& conf = core.configuration();
  const raft_status current{.term = core.current_term(),
                            .leader = core.lead(),
                            .commit = core.commit(),
                            .last = member_.last(),
                            .role = role_of(core.role(), conf.is_voter(core.id())),
                            .cluster_size = conf.voters.size(),
                            .leader_contact_ns = member_.leader_contact_ns()};
  info_.highest_commit_seen.store(member_.leader_commit().value(), std::memory_order_relaxed);
  if (current == published_) return;
  published_ = current;
  info_.flags->set_raft(current);
  metrics_.set(current, member_.commands_waiting());
}

void raft_driver::update_member_metrics(const conf_state& conf) {
  const auto witnesses = static_cast<std::uint64_t>(
      std::ranges::count_if(conf.voters, [&](node_id id) { return conf.is_witness(id); }));
  metrics_.voters.set(conf.voters.size() - witnesses);
  metrics_.witnesses.set(witnesses);
  metrics_.outgoing.set(conf.outgoing.size());
  metrics_.learners.set(conf.learners.size() + conf.learners_next.size());
}

void raft_driver::update_peer_metrics(const raft::peer_status& p) {
  using metrics::metric;
  const auto last = member_.last().value();
  peers_.of(p.id).set(last - std::min(last, p.match.value()));
  peers_.of(p.id, metric::raft_window_messages).set(p.window_messages);
  peers_.of(p.id, metric::raft_window_bytes).set(p.window_bytes);
  peers_.of(p.id, metric::raft_inflight_messages).set(p.inflight);
  peers_.of(p.id, metric::raft_inflight_bytes).set(p.inflight_bytes);
  peers_.of(p.id, metric::raft_ack_delay).set(static_cast<double>(p.delay_us) / 1e6);
}

void raft_driver::view_changed() {
  const auto& core = member_.core();
  auto view = std::make_shared<raft_view>();
  view->leader = core.lead();
  view->term = core.current_term();
  view->commit = core.commit();
  view->conf = core.configuration();
  view->recovering = core.recovering();
  view->disk_full = member_.disk_full();
  view->drive = member_.drive();
  view->hosts = member_.hosts();
  view->clock = member_.clock();
  view->lease_reads = lease_reads_;
  update_member_metrics(view->conf);
  if (core.is_leader()) {
    view->peers = member_.peers(active_within_ns);
    for (const auto& p : view->peers)
      if (p.id != core.id()) update_peer_metrics(p);
    peers_.end_round();  // drops the series of removed members
  }
  metrics_.spare_voters.set(member_.spare_voters(view->peers));
  info_.raft.store(std::move(view));
}

}  // namespace blixard::actors
