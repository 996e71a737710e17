#include "runtime/net/transport/connection_limiter.hpp"

#include <algorithm>
#include <utility>

namespace blixard::net {
namespace {

// Limits for connections without a hello, and for refused connections that have not closed yet.
// With a small clients_max, both shrink, down to `unadmitted_min`.
constexpr std::size_t awaiting_hello_max = 256;
constexpr std::size_t lingering_max = 64;
constexpr std::size_t unadmitted_min = 16;
// Two, because a peer may notice a lost connection and redial before this node notices.
constexpr std::size_t connections_per_peer_and_channel = 2;
// Limit for peers that are not members according to this node: new and removed nodes.
constexpr std::size_t unknown_peers_max = 64;
// When the send queues are too large in total, a client with less than this queued is not closed,
// provided that every client could have this much.
constexpr std::size_t exempt_queue_bytes = 1 * limits::MiB;
// One connection may queue this fraction (1/16) of the remaining space for answers.
constexpr std::size_t answers_share = 16;
constexpr std::uint64_t report_period_ns = 10'000'000'000;
constexpr unsigned reports_per_period = 5;

std::size_t unadmitted_max(const transport_config& config, std::size_t most) {
  return std::clamp(config.clients_max / 4, unadmitted_min, most);
}

}  // namespace

connection_limiter::connection_limiter(connection_shared& shared, const transport_config& config,
                                       transport_handler& handler, const dialler& peers)
    : shared_(shared), config_(config), handler_(handler), members_(peers) {}

// A real peer sends its hello immediately, so at the limit the oldest silent connection is closed.
void connection_limiter::on_accepted(session& s) {
  if (awaiting_hello_.size() >= unadmitted_max(config_, awaiting_hello_max))
    awaiting_hello_.front()->close(close_reason::crowded_out);
  count_as(s, session_kind::awaiting_hello);
}

bool connection_limiter::admit(session& s) {
  if (s.info().role == peer_role::peer) {
    if (!reserve_peer_slot(s)) return false;
    count_as(s, session_kind::peer);
    return true;
  }
  if (shared_.counters.clients.get() >= config_.clients_max) return false;
  count_as(s, session_kind::client);
  return true;
}

bool connection_limiter::reserve_peer_slot(const session& s) {
  const auto& incoming = s.info();
  const bool member = members_.is_member(incoming.node);
  std::size_t same = 0;
  session* oldest = nullptr;
  for (session* other : peers_) {
    const auto& o = other->info();
    if (member ? o.node != incoming.node || o.chan != incoming.chan : members_.is_member(o.node))
      continue;
    ++same;
    if (oldest == nullptr || o.id < oldest->info().id) oldest = other;
  }
  if (!member) return same < unknown_peers_max;
  if (same >= connections_per_peer_and_channel * (incoming.second.valid() ? 2 : 1))
    oldest->close(close_reason::replaced);
  return true;
}

bool connection_limiter::may_linger(session& s) {
  if (refused_ >= unadmitted_max(config_, lingering_max)) return false;
  count_as(s, session_kind::refused);
  return true;
}

void connection_limiter::on_closed(session& s) { count_as(s, session_kind::uncounted); }

void connection_limiter::count_as(session& s, session_kind next) {
  const auto before = s.counted_as();
  if (before == session_kind::awaiting_hello) std::erase(awaiting_hello_, &s);
  if (before == session_kind::peer) std::erase(peers_, &s);
  if (before == session_kind::client) shared_.counters.clients.sub(1);
  if (before == session_kind::refused) --refused_;
  if (next == session_kind::awaiting_hello) awaiting_hello_.push_back(&s);
  if (next == session_kind::peer) peers_.push_back(&s);
  if (next == session_kind::client) shared_.counters.clients.add(1);
  if (next == session_kind::refused) ++refused_;
  s.set_counted_as(next);
}

void connection_limiter::refused(const session& s, const error& why) {
  const auto now = shared_.io.now_ns();
  if (now - period_begin_ns_ >= report_period_ns) {
    period_begin_ns_ = now;
    reported_ = 0;
  }
  if (reported_ == reports_per_period) {
    ++suppressed_;
    return;
  }
  ++reported_;
  handler_.on_incoming_refused(s.info().remote, why, std::exchange(suppressed_, 0));
}

// Once the queues exceed half of the total limit, each client is limited to an equal share of the
// other half. That keeps the sum within the limit.
bool connection_limiter::exceeds_queue_share(const session& s) const {
  if (s.info().role != peer_role::client) return false;
  const auto half = config_.send_total_max_bytes / 2;
  std::size_t all = 0;
  for (const auto& c : shared_.counters.by_class) all += c.queued_bytes.get();
  if (all <= half) return false;
  const auto clients = std::max<std::uint64_t>(1, shared_.counters.clients.get());
  return s.conn().queued_bytes() > std::min<std::size_t>(exempt_queue_bytes, half / clients);
}

// A connection with an empty queue is always served, however much others have queued.
// exceeds_queue_share bounds the total.
bool connection_limiter::accepts_answers(const session& s) const {
  if (!s.open()) return false;
  const auto own = s.conn().queued_bytes(priority::normal);
  if (own == 0) return true;
  const auto all = shared_.counters.of(priority::normal).queued_bytes.get();
  return all < config_.answers_max_bytes &&
         own <= (config_.answers_max_bytes - all) / answers_share;
}

}  // namespace blixard::net
