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
  const bool moved = p.at.set_recorded(where, is_up(p)) && !p.override_;
  const bool added = !p.member;
  p.id = id;
  p.member = true;
  if (moved || added) redial(p);
}

void dialler::add_address_hint(node_id id, const address& where) {
  auto* p = member(peers_, id);
  if (p == nullptr || !can_be_dialled(where)) return;
  if (p->at.set_reported(where, is_up(*p)) && !p->override_) redial(*p);
}

bool dialler::is_up(const peer& p) {
  const session* main = p.of(channel::main).via;
  return main != nullptr && main->announced();
}

void dialler::set_override(node_id id, const address& where) {
  if (id == config_.self || !id) return;
  auto& p = peers_[id];
  const bool moved = p.where() != where;
  p.override_ = where;
  if (moved && p.member) redial(p);
}

void dialler::remove_peer(node_id id) {
  const auto found = peers_.find(id);
  if (found == peers_.end()) return;
  found->second.member = false;
  close_links(found->second);
  if (!found->second.override_) peers_.erase(found);
}

bool dialler::is_member(node_id id) const { return member(peers_, id) != nullptr; }

const session* dialler::find(node_id id, channel c) const {
  const auto* p = member(peers_, id);
  return p == nullptr ? nullptr : p->of(c).via;
}

session* dialler::reach(node_id id, channel c) {
  auto* p = member(peers_, id);
  if (p == nullptr) return nullptr;
  if (!p->of(c).waiting) dial(*p, c);
  return p->of(c).via;
}

peer_status dialler::status_of(const peer& p) const {
  peer_status out;
  out.node = p.id;
  out.where = p.where();
  for (const auto& l : p.links)
    if (l.via != nullptr) out.queued_bytes += l.via->conn().queued_bytes();
  out.connected = is_up(p);
  if (!out.connected) return out;
  const session* main = p.of(channel::main).via;
  out.level = main->info().level;
  if (const auto& credentials = main->info().credentials)
    out.certificate_ends = credentials->certificate_ends;
  out.rtt_us =
      static_cast<std::uint32_t>(std::clamp<std::uint64_t>(main->rtt_ns() / 1'000, 1, UINT32_MAX));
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
  for (const auto& [id, p] : peers_)
    if (p.member) out.push_back(status_of(p));
  std::ranges::sort(out, {}, &peer_status::node);
  return out;
}

// ---------------------------------------------------------------- dialling

void dialler::redial(peer& p) {
  close_links(p);
  dial(p, channel::main);
}

// Closes both links without scheduling a retry. lost() ignores the sessions, because they are
// detached first.
void dialler::close_links(peer& p) {
  for (auto& l : p.links) {
    shared_.io.cancel(l.retry);
    l.waiting = false;
    l.failures = 0;
    if (session* s = std::exchange(l.via, nullptr)) s->close(close_reason::replaced);
  }
}

// Does nothing if the link already has a session.
void dialler::dial(peer& p, channel c) {
  link& l = p.of(c);
  if (stopped_ || l.via != nullptr) return;
  shared_.counters.dialled.add();
  auto fd = start_connect(p.where());
  if (!fd) {
    shared_.counters.closed[static_cast<std::size_t>(close_reason::connect_failed)].add();
    report_unreachable(p, c);
    return retry_later(p, c);
  }
  l.via = &open_(
      {.role = peer_role::peer, .chan = c, .node = p.id, .outgoing = true, .remote = p.where()},
      std::move(*fd));
  const bool is_urgent = shared_.io.now_ns() < l.redial_until_ns;
  if (!l.via->start(is_urgent ? l.redial_ms : config_.connect_timeout_ms))
    l.via->close(close_reason::io_error);
}

void dialler::on_established(const session& s) {
  peers_.at(s.info().node).of(s.info().chan).failures = 0;
}

void dialler::lost(const session& s) {
  const auto c = s.info().chan;
  peer& p = peers_.at(s.info().node);
  link& l = p.of(c);
  if (l.via != &s) return;  // closed by close_links
  l.via = nullptr;
  const auto why = s.closed_reason();
  if (why == close_reason::idle) return;
  if (why == close_reason::refused || why == close_reason::tls_failed)
    l.failures = std::max(l.failures, failures_when_refused);
  const auto now = shared_.io.now_ns();
  // A ping may have been sent well after the outage began. A crashed peer resets at once instead.
  if (why == close_reason::io_error && s.silent_for_ns(now) > config_.outage_ms * ns_per_ms / 4) {
    l.redial_until_ns = now + config_.redial_for_ms * ns_per_ms;
    l.redial_ms = config_.redial_ms + static_cast<std::uint32_t>(3 * s.rtt_ns() / ns_per_ms);
  }
  if (!s.announced()) report_unreachable(p, c);
  retry_later(p, c);
}

void dialler::refused(const session& s, const error& why) {
  link& l = peers_.at(s.info().node).of(s.info().chan);
  const auto now = shared_.io.now_ns();
  if (l.refusal == why.message && now - l.refusal_ns < same_refusal_ns) return;
  l.refusal = why.message;
  l.refusal_ns = now;
  handler_.on_refused(s.info().node, why);
}

void dialler::report_unreachable(peer& p, channel c) {
  if (c != channel::main) return;
  if (p.of(c).failures == 0 && !stopped_) handler_.on_unreachable(p.id, p.where());
  p.at.failed();
}

void dialler::retry_later(peer& p, channel c) {
  link& l = p.of(c);
  l.waiting = true;
  if (stopped_) return;
  ++l.failures;
  // An attempt can also fail at once, if this host's own link is down.
  if (shared_.io.now_ns() < l.redial_until_ns && l.failures < failures_when_refused)
    l.failures = std::min(l.failures, 2U);
  const auto wait_ms =
      backoff_ms({config_.backoff_min_ms, config_.backoff_max_ms}, l.failures, random_);
  l.retry = shared_.io.after(wait_ms * ns_per_ms, [this, &p, c] { stop_waiting(p, c); });
}

void dialler::stop_waiting(peer& p, channel c) {
  p.of(c).waiting = false;
  if (c == channel::main) dial(p, c);
}

void dialler::on_peer_dialled_in(node_id id) {
  auto* p = member(peers_, id);
  if (p == nullptr) return;
  for (const auto c : {channel::main, channel::bulk}) {
    if (!p->of(c).waiting) continue;
    shared_.io.cancel(p->of(c).retry);
    stop_waiting(*p, c);
  }
}

void dialler::stop() {
  stopped_ = true;
  for (auto& [id, p] : peers_)
    for (auto& l : p.links) shared_.io.cancel(l.retry);
}

}  // namespace blixard::net
