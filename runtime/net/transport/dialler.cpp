#include "runtime/net/transport/dialler.hpp"

#include <algorithm>
#include <utility>

#include "runtime/base/os/durations.hpp"
#include "runtime/net/io/socket.hpp"

namespace blixard::net {
namespace {

constexpr std::uint64_t same_refusal_ns = 60'000 * ns_per_ms;
// After a refusal, retry at the longest backoff: only an operator can fix the cause.
constexpr std::uint32_t failures_when_refused = 16;

/// Returns the peer with this ID, or null if it is not a member.
template <class Peers>
auto* member(Peers& peers, node_id id) {
  const auto found = peers.find(id);
  return found != peers.end() && found->second.member ? &found->second : nullptr;
}

}  // namespace

dialler::dialler(connection_shared& shared, const transport_config& config,
                 transport_handler& handler, opener open)
    : shared_(shared),
      config_(config),
      handler_(handler),
      open_(std::move(open)),
      random_(config.seed) {}

// ---------------------------------------------------------------- peers and their addresses

void dialler::set_peer(node_id id, const address& where) {
  if (id == config_.self || !id) return;
  auto& p = peers_[id];
  const bool moved = p.at.set_recorded(where, p.on(false).main.is_up()) && !p.override_;
  const bool added = !p.member;
  p.id = id;
  p.member = true;
  if (moved || added) redial(p, false);
  if (added) redial(p, true);
}

void dialler::add_address_hint(node_id id, const address& where) {
  auto* p = member(peers_, id);
  if (p == nullptr || !can_be_dialled(where)) return;
  if (p->at.set_reported(where, p->on(false).main.is_up()) && !p->override_) redial(*p, false);
}

void dialler::set_second_address(node_id id, const address& where) {
  auto* p = member(peers_, id);
  const auto usable = can_be_dialled(where) ? where : address{};
  if (p != nullptr && std::exchange(p->second, usable) != usable) redial(*p, true);
}

void dialler::set_override(node_id id, const address& where) {
  if (id == config_.self || !id) return;
  auto& p = peers_[id];
  const bool moved = p.where() != where;
  p.override_ = where;
  if (moved && p.member) redial(p, false);
}

void dialler::remove_peer(node_id id) {
  const auto found = peers_.find(id);
  if (found == peers_.end()) return;
  found->second.member = false;
  for (auto* l : found->second.links()) close(found->second, *l);
  if (!found->second.override_) peers_.erase(found);
}

bool dialler::is_member(node_id id) const { return member(peers_, id) != nullptr; }

const session* dialler::find(node_id id, channel c) const {
  const auto* p = member(peers_, id);
  return p == nullptr ? nullptr : p->sending(c).via;
}

session* dialler::reach(node_id id, channel c) {
  auto* p = member(peers_, id);
  if (p == nullptr) return nullptr;
  auto& l = p->of(c, p->sends_on_second);
  if (!l.waiting) dial(*p, l);
  return l.via;
}

peer_status dialler::status_of(const peer& p) const {
  peer_status out;
  out.node = p.id;
  out.where = p.where();
  for (const auto c : {channel::main, channel::bulk})
    if (const auto* s = p.sending(c).via) out.queued_bytes += s->conn().queued_bytes();
  out.second = p.second;
  out.has_second_path = has_second_path(p);
  out.uses_second = out.has_second_path && p.choice.is_second();
  for (std::size_t i = 0; i < (out.has_second_path ? 2 : 1); ++i) {
    const auto& way = p.paths[i];
    if (!way.main.is_up()) continue;
    auto& shown = out.paths[i] = way.measured;
    shown.verdict = way.meter.verdict(shared_.io.now_ns());
    shown.loss_permille = way.meter.loss_permille();
    shown.rtt_us = static_cast<std::uint32_t>(
        std::clamp<std::uint64_t>(way.main.via->rtt_ns() / 1'000, 1, UINT32_MAX));
  }
  out.connected = p.sending(channel::main).is_up();
  if (!out.connected) return out;
  const session* main = p.sending(channel::main).via;
  out.level = main->info().level;
  if (const auto& credentials = main->info().credentials)
    out.certificate_ends = credentials->certificate_ends;
  out.rtt_us = out.paths[p.sends_on_second ? 1 : 0].rtt_us;
  out.silent = main->silent_for_ns(shared_.io.now_ns()) > config_.ping_interval_ms * ns_per_ms;
  return out;
}

std::optional<peer_status> dialler::status(node_id id) const {
  const auto* p = member(peers_, id);
  if (p == nullptr) return std::nullopt;
  return status_of(*p);
}

std::vector<peer_status> dialler::peers() const {
  std::vector<peer_status> out;
  out.reserve(peers_.size());
  for (const auto& [id, p] : peers_)
    if (p.member) out.push_back(status_of(p));
  return out;
}

// ---------------------------------------------------------------- dialling

void dialler::redial(peer& p, bool is_second) {
  for (auto* l : p.links())
    if (l->is_second == is_second) close(p, *l);
  dial(p, p.on(is_second).main);
}

// Schedules no retry. lost() ignores the session, because it is detached first.
void dialler::close(peer& p, link& l) {
  shared_.io.cancel(l.retry);
  l.waiting = false;
  l.failures = 0;
  if (session* s = std::exchange(l.via, nullptr)) s->close(close_reason::replaced);
  on_links_changed(p);
}

// Does nothing if the link already has a session.
void dialler::dial(peer& p, link& l) {
  if (stopped_ || l.via != nullptr) return;
  if (l.chan == channel::bulk) l.is_second = p.sends_on_second;
  if (l.is_second && !has_second_path(p)) return;
  shared_.counters.dialled.add();
  const auto& to = l.is_second ? p.second : p.where();
  auto fd = start_connect(to, l.chan != channel::probe && p.on(l.is_second).has_small_packets);
  if (!fd) {
    shared_.counters.closed[static_cast<std::size_t>(close_reason::connect_failed)].add();
    report_unreachable(p, l);
    return retry_later(p, l);
  }
  l.via = &open_({.role = peer_role::peer,
                  .chan = l.chan,
                  .node = p.id,
                  .outgoing = true,
                  .remote = to,
                  .is_second = l.is_second},
                 std::move(*fd));
  const bool is_urgent = shared_.io.now_ns() < l.redial_until_ns;
  if (!l.via->start(is_urgent ? l.redial_ms : config_.connect_timeout_ms))
    l.via->close(close_reason::io_error);
}

void dialler::on_established(session& s) {
  const auto& about = s.info();
  peer& p = peers_.at(about.node);
  p.of(about.chan, about.is_second).failures = 0;
  on_links_changed(p);
  if (about.chan == channel::probe) s.ping();
  if (!about.is_second) set_second_address(p.id, about.second);
}

void dialler::lost(const session& s) {
  peer& p = peers_.at(s.info().node);
  link& l = p.of(s.info().chan, s.info().is_second);
  if (l.via != &s) return;  // closed by close()
  l.via = nullptr;
  on_links_changed(p);
  const auto why = s.closed_reason();
  if (why == close_reason::idle) return;
  if (l.chan == channel::probe) return on_probe_lost(p.on(l.is_second), s);
  if (why == close_reason::refused || why == close_reason::tls_failed)
    l.failures = std::max(l.failures, failures_when_refused);
  if (why == close_reason::handshake_timeout || s.conn().has_timed_out())
    p.on(l.is_second).has_small_packets = true;
  if (s.conn().has_timed_out() && l.chan == channel::main && s.announced()) on_outage(p, l, s);
  if (!s.announced()) report_unreachable(p, l);
  retry_later(p, l);
}

void dialler::refused(const session& s, const error& why) {
  link& l = peers_.at(s.info().node).of(s.info().chan, s.info().is_second);
  const auto now = shared_.io.now_ns();
  if (l.refusal == why.message && now - l.refusal_ns < same_refusal_ns) return;
  l.refusal = why.message;
  l.refusal_ns = now;
  handler_.on_refused(s.info().node, why);
}

void dialler::report_unreachable(peer& p, const link& l) {
  if (l.chan != channel::main) return;
  if (l.failures == 0 && !stopped_)
    handler_.on_unreachable(p.id, l.is_second ? p.second : p.where());
  if (!l.is_second) p.at.failed();
}

void dialler::retry_later(peer& p, link& l) {
  l.waiting = true;
  if (stopped_) return;
  ++l.failures;
  // An attempt can also fail at once, if this host's own link is down.
  if (shared_.io.now_ns() < l.redial_until_ns && l.failures < failures_when_refused)
    l.failures = std::min(l.failures, 2U);
  const auto wait_ms =
      backoff_ms({config_.backoff_min_ms, config_.backoff_max_ms}, l.failures, random_);
  l.retry = shared_.io.after(wait_ms * ns_per_ms, [this, &p, &l] { stop_waiting(p, l); });
}

void dialler::stop_waiting(peer& p, link& l) {
  l.waiting = false;
  if (l.chan == channel::main) dial(p, l);
}

void dialler::on_peer_dialled_in(node_id id) {
  auto* p = member(peers_, id);
  if (p == nullptr) return;
  for (auto* l : p->links()) {
    if (!l->waiting) continue;
    shared_.io.cancel(l->retry);
    stop_waiting(*p, *l);
  }
}

void dialler::stop() {
  stopped_ = true;
  for (auto& [id, p] : peers_)
    for (auto* l : p.links()) shared_.io.cancel(l->retry);
}

}  // namespace blixard::net
