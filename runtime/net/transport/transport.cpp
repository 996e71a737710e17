#include "runtime/net/transport/transport.hpp"

#include <sys/epoll.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "messages/check.hpp"
#include "runtime/base/os/durations.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/net/io/local_owner.hpp"
#include "runtime/net/io/socket.hpp"
#include "runtime/net/tls/tls_credentials.hpp"
#include "runtime/net/transport/handshake.hpp"

namespace blixard::net {
namespace {

constexpr int accepts_per_turn = 64;
// A TLS handshake costs as much as several thousand frames, so fewer are accepted per turn.
constexpr int tls_accepts_per_turn = 8;
constexpr std::uint64_t accept_pause_ns = 100 * ns_per_ms;
// How long a foreign cluster's attempt is remembered. Its members redial within backoff_max_ms.
constexpr std::uint64_t expected_for_ns = 10'000 * ns_per_ms;

// Returns the reply to a client that connects without TLS. It reveals nothing about the cluster.
std::string plain_answer_of(node_id self) {
  hello refusal;
  refusal.role = peer_role::peer;
  refusal.node = self;
  refusal.refusal = errc::unauthenticated;
  refusal.refusal_message =
      "node " + to_string(self) + " requires TLS: pass --tls-ca, --tls-cert and --tls-key";
  const auto frame = encode_hello(refusal);
  const auto header = encode(frame->header());
  std::string out(reinterpret_cast<const char*>(header.data()), header.size());
  out += frame->body().text();
  return out;
}

}  // namespace

transport::transport(loop& l, routing::buffer_pool& pool, transport_handler& handler,
                     transport_config config)
    : loop_(l),
      handler_(handler),
      config_(std::move(config)),
      shared_(l, pool, config_.inbound),
      dialler_(shared_, config_, handler,
               [this](const auto& about, unique_fd fd) -> session& {
                 return open(about, std::move(fd));
               }),
      limiter_(shared_, config_, handler, dialler_) {
  CHECK_GT(config_.frame_max_bytes, 0u);
  CHECK_GE(config_.send_queue_max_bytes, 16u);
  CHECK_GT(config_.ping_interval_ms, 0u);
  shared_.counters.clients_max.set(config_.clients_max);
  loop_.add_hook(*this);
  tick_ = loop_.every(config_.ping_interval_ms * ns_per_ms, [this] { tick(); });
  if (!config_.tls) return;
  tls_scratch_.make();
  tls_plain_answer_ = plain_answer_of(config_.self);
}

transport::~transport() {
  dialler_.stop();
  loop_.cancel(tick_);
  loop_.cancel(resume_accepting_);
  loop_.cancel(linger_);
  for_each_session([](session& s) { s.close(close_reason::local); });
  unwatch_listeners();
  loop_.remove_hook(*this);
}

// ---------------------------------------------------------------- the listener

tl::expected<address, error> transport::listen() {
  CHECK(listeners_.empty());
  const auto& second = config_.second;
  auto fd = listen_on(config_.bind);
  const bool lacks_first = !fd && fd.error().code == errc::not_found;
  if (lacks_first && second.valid() && listen_on(second)) fd = listen_on(config_.bind, true);
  if (!fd) return tl::unexpected(std::move(fd.error()));
  const auto where = local_endpoint(listeners_.emplace_back(std::move(*fd)).get());
  if (auto why = config_.tls ? std::nullopt : check_owners_are_known(listeners_.back().get()))
    return tl::unexpected(std::move(*why));
  const bool covers_second =
      !can_be_dialled(where) && where.port() == second.port() && where.kind() >= second.kind();
  if (second.valid() && !covers_second) {
    auto other = listen_on(second, true);
    if (!other) return tl::unexpected(std::move(other.error()));
    listeners_.push_back(std::move(*other));
  }
  if (const int code = watch_listeners(); code != 0)
    return tl::unexpected(make_error(
        errc::unavailable, "cannot watch " + config_.bind.to_string() + ": " + system_text(code)));
  if (config_.advertise.empty() && can_be_dialled(where)) config_.advertise = where.to_string();
  return where;
}

int transport::watch_listeners() {
  for (const auto& fd : listeners_)
    if (const int code = loop_.watch(fd.get(), EPOLLIN, *this); code != 0) return code;
  listening_ = true;
  return 0;
}

void transport::unwatch_listeners() {
  if (!std::exchange(listening_, false)) return;
  for (const auto& fd : listeners_) loop_.unwatch(fd.get());
}

void transport::on_io(std::uint32_t) noexcept {
  for (const auto& fd : listeners_)
    if (listening_) accept_from(fd.get());
}

void transport::accept_from(int listener) {
  const int most = config_.tls ? tls_accepts_per_turn : accepts_per_turn;
  for (int i = 0; i < most; ++i) {
    auto next = accept_one(listener);
    if (!next) {
      const bool exhausted = next.error() == EMFILE || next.error() == ENFILE ||
                             next.error() == ENOBUFS || next.error() == ENOMEM;
      if (exhausted) pause_accepting();
      if (next.error() == ECONNABORTED || next.error() == EINTR) continue;
      return;
    }
    shared_.counters.accepted.add();
    auto& s = open({.remote = next->remote}, std::move(next->fd));
    limiter_.on_accepted(s);
    if (!s.start(config_.handshake_timeout_ms)) s.close(close_reason::io_error);
  }
}

// Called when descriptors or memory run out. The listener stays readable, so without a pause the
// loop would spin.
void transport::pause_accepting() {
  shared_.counters.accept_pauses.add();
  unwatch_listeners();
  resume_accepting_ = loop_.after(accept_pause_ns, [this] { CHECK_EQ(watch_listeners(), 0); });
}

// ---------------------------------------------------------------- sessions

session& transport::open(connection_info about, unique_fd fd) {
  const bool carries_leases = about.outgoing && about.chan == channel::main;
  tune_stream_socket(fd.get(), carries_leases ? config_.outage_ms : config_.ping_timeout_ms);
  std::size_t at = table_.size();
  if (free_slots_.empty()) {
    CHECK_LE(at, slot_mask);
    table_.emplace_back();
  } else {
    at = free_slots_.back();
    free_slots_.pop_back();
  }
  about.id = connection_id{++serial_ << slot_bits | at};
  std::unique_ptr<byte_stream> stream;
  std::shared_ptr<tls_outcome> outcome;
  if (config_.tls) {
    outcome = std::make_shared<tls_outcome>();
    tls_stream_options options{
        .dials = about.outgoing, .expected_node = {}, .plain_answer = tls_plain_answer_};
    if (about.outgoing) options.expected_node = about.node;
    stream = std::make_unique<tls_stream>(
        std::move(fd), options, config_.tls->context(loop_.now_ns()).get(), tls_scratch_, outcome);
  } else {
    stream = make_socket_stream(std::move(fd));
  }
  session_owner& owner = *this;
  table_[at] = std::make_unique<session>(owner, shared_, config_, about, std::move(stream),
                                         std::move(outcome));
  return *table_[at];
}

session* transport::find(connection_id id) const noexcept {
  const auto at = id.value() & slot_mask;
  if (at >= table_.size() || !table_[at] || table_[at]->info().id != id) return nullptr;
  return table_[at].get();
}

// Also visits sessions that are opened during the iteration.
template <class F>
void transport::for_each_session(F&& f) {
  for (std::size_t i = 0; i < table_.size(); ++i)
    if (table_[i]) f(*table_[i]);
}

cluster_id transport::expected_by_cluster() const {
  const bool is_fresh = expected_by_ && loop_.now_ns() - expected_ns_ < expected_for_ns;
  return is_fresh && dialler_.peers().empty() ? expected_by_ : cluster_id{};
}

std::optional<error> transport::client_refusal() const {
  const auto by = expected_by_cluster();
  if (!by) return std::nullopt;
  return make_error(errc::unavailable,
                    "members of cluster " + hex_digits(by.value()) + " expect node " +
                        to_string(config_.self) +
                        " at this address, but this node is the only member of a different "
                        "cluster. Check that its data directory was mounted when it started. To "
                        "keep this new cluster, run `cluster remove " +
                        to_string(config_.self) + "` on the other nodes");
}

void transport::on_expected_by(session& s, cluster_id by) {
  const bool is_known = static_cast<bool>(expected_by_cluster());
  expected_by_ = by;
  expected_ns_ = loop_.now_ns();
  const auto why = client_refusal();
  if (!why || is_known) return;
  limiter_.refused(s, *why);
  // Disconnect existing clients now instead of at the next tick.
  for_each_session([&](session& other) {
    if (&other != &s && other.info().role == peer_role::client) other.tick(expected_ns_, false);
  });
}

void transport::on_refused(session& s, const error& why) {
  if (s.info().outgoing)
    dialler_.refused(s, why);
  else
    limiter_.refused(s, why);
}

void transport::on_ready(session& s) {
  const auto& who = s.info();
  if (who.outgoing) dialler_.on_established(s);
  if (who.chan != channel::probe) handler_.on_connected(who);
  if (who.outgoing || who.role != peer_role::peer || who.chan != channel::main) return;
  dialler_.add_address_hint(who.node, who.listens);
  dialler_.set_second_address(who.node, who.second);
  dialler_.on_peer_dialled_in(who.node);
}

void transport::on_frames(session& s, std::span<const frame_ptr> frames) {
  handler_.on_frames(s.info(), frames);
}

void transport::on_closed(session& s) {
  if (s.announced()) shared_.counters.connections.sub(1);
  closed_.push_back(&s);
  if (s.info().outgoing)
    dialler_.lost(s);
  else
    limiter_.on_closed(s);
}

// ---------------------------------------------------------------- clients without a socket

connection_id transport::open_in_process(const address& remote,
                                         std::shared_ptr<const proof> credentials,
                                         std::shared_ptr<in_process_client> client) {
  const connection_id id{++serial_ << slot_bits};  // no session has that serial number
  in_process_.emplace(
      id, in_process_connection{{.id = id, .remote = remote, .credentials = std::move(credentials)},
                                std::move(client)});
  return id;
}

tl::expected<void, error> transport::receive_in_process(connection_id from, const frame_ptr& f) {
  if (auto why = client_refusal()) return tl::unexpected(std::move(*why));
  const auto it = in_process_.find(from);
  if (it == in_process_.end())
    return tl::unexpected(
        make_error(errc::unavailable, "the node has closed the connection", "try again"));
  handler_.on_frames(it->second.about, std::span<const frame_ptr>(&f, 1));
  return {};
}

// ---------------------------------------------------------------- sending

bool transport::send(connection_id to, frame_ptr f, std::uint64_t supersede_key) {
  session* s = find(to);
  if (const auto it = s == nullptr ? in_process_.find(to) : in_process_.end();
      it != in_process_.end()) {
    it->second.client->take(std::move(f));
    return true;
  }
  if (s == nullptr || !s->open()) {
    shared_.counters.of(f->header().cls).dropped_frames.add();
    return false;
  }
  if (s->send(std::move(f), supersede_key) && !limiter_.exceeds_queue_share(*s)) return true;
  if (s->info().role == peer_role::client) s->close(close_reason::send_queue_full);
  return false;
}

bool transport::send_to(node_id to, channel c, frame_ptr f, std::uint64_t supersede_key) {
  if (session* s = dialler_.reach(to, c)) return s->send(std::move(f), supersede_key);
  shared_.counters.of(f->header().cls).dropped_frames.add();
  return false;
}

std::size_t transport::free_space(node_id to, channel c, priority cls) const {
  const session* s = dialler_.find(to, c);
  return s == nullptr ? 0 : s->conn().free_space(cls);
}

bool transport::accepts_answers(connection_id to) const {
  if (const session* s = find(to)) return limiter_.accepts_answers(*s);
  const auto it = in_process_.find(to);
  return it != in_process_.end() && it->second.client->accepts_answers();
}

bool transport::accepts_answers(node_id to) const {
  const session* s = dialler_.find(to, channel::main);
  return s != nullptr && limiter_.accepts_answers(*s);
}

bool transport::connected(node_id id) const {
  const session* s = dialler_.find(id, channel::main);
  return s != nullptr && s->announced();
}

std::optional<connection_info> transport::info(connection_id id) const {
  if (const auto it = in_process_.find(id); it != in_process_.end()) return it->second.about;
  const session* s = find(id);
  if (s == nullptr || !s->announced()) return std::nullopt;
  return s->info();
}

void transport::close(connection_id id) {
  if (session* s = find(id)) s->close(close_reason::local);
  const auto gone = in_process_.extract(id);
  if (gone.empty()) return;
  handler_.on_disconnected(gone.mapped().about, close_reason::local);
  gone.mapped().client->on_closed();
}

void transport::key_replaced(node_id id) {
  for_each_session([id](session& s) {
    if (s.announced() && s.info().node == id) s.close(close_reason::replaced);
  });
  handler_.on_streams_revoked(id);
}

void transport::set_level(std::uint32_t level) {
  if (std::exchange(config_.level, level) >= level) return;
  for_each_session([level](session& s) {
    const bool is_peer = s.announced() && s.info().role == peer_role::peer;
    if (is_peer && s.info().level < level) s.close(close_reason::refused);
  });
}

// ---------------------------------------------------------------- time and turns

void transport::tick() {
  const auto now = loop_.now_ns();
  // Check the TLS files even without new connections, so that an invalid file is reported promptly.
  if (config_.tls) (void)config_.tls->context(now);
  // Most connections of a large cluster are idle. Pinging them less often keeps their cost from
  // growing with the square of the cluster's size. A peer closes a connection after twice the ping
  // timeout without a frame, so the interval stays within one timeout.
  constexpr std::size_t idle_pings_per_tick = 16;
  const std::size_t ticks_max = config_.ping_timeout_ms / config_.ping_interval_ms;
  const bool pings_idle =
      ++ticks_since_idle_pings_ >= std::min(dialler_.peer_count() / idle_pings_per_tick, ticks_max);
  if (pings_idle) ticks_since_idle_pings_ = 0;
  dialler_.tick();
  for_each_session([&](session& s) { s.tick(now, pings_idle); });
}

// Flushes the frames queued in this turn, then reports and deletes the closed sessions. A report
// may queue frames or close more sessions, hence the loop. It terminates because every round
// deletes sessions.
void transport::end_of_turn() noexcept {
  while (!dirty_.empty() || !closed_.empty()) {
    scratch_.swap(dirty_);
    for (session* s : scratch_) s->flush();
    scratch_.clear();
    release_closed();
  }
  shared_.turn_read_bytes = 0;
  if (stopped_) finish_shutdown();
}

// A closed connection accepts no frames, so it cannot have become dirty again since it was flushed.
void transport::release_closed() {
  const auto gone = std::exchange(closed_, {});
  for (session* s : gone) {
    if (s->announced() && s->info().chan != channel::probe)
      handler_.on_disconnected(s->info(), s->closed_reason());
    const auto at = s->info().id.value() & slot_mask;
    table_[at].reset();
    free_slots_.push_back(at);
  }
}

void transport::shutdown(std::uint32_t linger_ms, std::function<void()> done) {
  CHECK(!stopped_);
  stopped_ = std::move(done);
  unwatch_listeners();
  loop_.cancel(resume_accepting_);
  listeners_.clear();
  dialler_.stop();
  for_each_session([](session& s) { s.finish(close_reason::local); });
  linger_ = loop_.after(linger_ms * ns_per_ms, [this] {
    for_each_session([](session& s) { s.close(close_reason::local); });
  });
}

void transport::finish_shutdown() {
  const bool all_gone = std::ranges::none_of(table_, [](const auto& s) { return s != nullptr; });
  if (!all_gone) return;
  loop_.cancel(linger_);
  std::exchange(stopped_, nullptr)();
}

}  // namespace blixard::net
