#include "runtime/net/transport/session.hpp"

#include <algorithm>
#include <string_view>

#include <utility>
#include "runtime/base/faults/fault.hpp"
#include "runtime/base/os/durations.hpp"
#include "runtime/net/io/local_owner.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::net {
namespace {

constexpr std::uint64_t ping_key = 1;  // supersede key: a newer ping or reply replaces a queued one
constexpr std::size_t jumbo_packet_bytes = 9'216;
constexpr std::uint64_t half_closed_max_ns = 30'000 * ns_per_ms;

// The fault points net.send.KIND and net.recv.KIND drop the frame when an error is armed.
struct fault_names {
  std::string_view send;
  std::string_view recv;
};
[[maybe_unused]] constexpr fault_names fault_names_of(frame_kind k) noexcept {
  switch (k) {
    case frame_kind::hello:
      return {"net.send.hello", "net.recv.hello"};
    case frame_kind::raft:
      return {"net.send.raft", "net.recv.raft"};
    case frame_kind::command:
      return {"net.send.command", "net.recv.command"};
    case frame_kind::planned:
      return {"net.send.planned", "net.recv.planned"};
    case frame_kind::query:
      return {"net.send.query", "net.recv.query"};
    case frame_kind::local:
      return {"net.send.local", "net.recv.local"};
    case frame_kind::answer:
      return {"net.send.answer", "net.recv.answer"};
    case frame_kind::lease:
      return {"net.send.lease", "net.recv.lease"};
    case frame_kind::lease_grant:
      return {"net.send.lease_grant", "net.recv.lease_grant"};
    case frame_kind::admin:
      return {"net.send.admin", "net.recv.admin"};
    case frame_kind::removed:
      return {"net.send.removed", "net.recv.removed"};
  }
  return {};
}
bool lost_in_sending([[maybe_unused]] const frame& f) {
  return BLIXARD_FAULT(fault_names_of(f.header().kind).send).error != 0;
}
bool lost_in_receiving([[maybe_unused]] const frame& f) {
  return BLIXARD_FAULT(fault_names_of(f.header().kind).recv).error != 0;
}

connection_bounds bounds_of(const transport_config& c) {
  return {
      .frames = {.first_frame_max_bytes = hello_max_bytes, .frame_max_bytes = c.frame_max_bytes},
      .queue_max_bytes = c.send_queue_max_bytes};
}

hello own_hello(const transport_config& c) {
  hello h;
  h.role = peer_role::peer;
  h.cluster = c.cluster;
  h.node = c.self;
  h.advertise = c.advertise;
  if (c.second.valid()) h.second_address = c.second.to_string();
  h.version = c.version;
  h.packs = true;
  h.level = limits::level;
  h.cluster_level = c.level;
  return h;
}

local_identity configured_identity(const transport_config& c) {
  return {c.self, c.cluster, c.level, c.ended};
}

std::shared_ptr<const proof> proof_of(const tls_outcome& tls, const hello& remote_hello) {
  // Any token takes precedence over the certificate, even a token of the wrong length, which then
  // authenticates nobody.
  const bool uses_token = remote_hello.role == peer_role::client && !remote_hello.token.empty();
  return std::make_shared<const proof>(proof{tls.other, tls.key, tls.certificate_ends,
                                             uses_token ? hash_of_secret(remote_hello.token) : ""});
}

// A ping is an empty hello on an open connection. Its request ID is the sender's timestamp, which
// the reply echoes. A ping has a deadline; a reply has none.
frame_ptr ping_frame(request_id stamp, bool question) {
  frame_header h;
  h.kind = frame_kind::hello;
  h.cls = priority::critical;
  h.deadline_ms = question ? 1 : 0;
  h.request = stamp;
  return frame::make(h, slice{});
}

}  // namespace

session::session(session_owner& owner, connection_shared& shared, const transport_config& config,
                 const connection_info& about, std::unique_ptr<byte_stream> stream,
                 std::shared_ptr<const tls_outcome> tls)
    : owner_(owner),
      shared_(shared),
      config_(config),
      info_(about),
      conn_(shared, *this, std::move(stream), bounds_of(config), !about.outgoing),
      tls_(std::move(tls)) {}

bool session::start(std::uint32_t deadline_ms) {
  received_ns_ = used_ns_ = shared_.io.now_ns();
  if (info_.outgoing) {
    conn_.trust();
    auto local_hello = own_hello(config_);
    local_hello.chan = info_.chan;
    local_hello.expected_node = info_.node;
    conn_.send_hello(encode_hello(local_hello));
  }
  arm_deadline(deadline_ms,
               info_.outgoing ? close_reason::connect_failed : close_reason::handshake_timeout);
  return conn_.start();
}

bool session::send(frame_ptr f, std::uint64_t supersede_key) {
  if (f->header().kind == frame_kind::answer && outstanding_ > 0) --outstanding_;
  if (info_.outgoing) used_ns_ = shared_.io.now_ns();
  if (packs_) f = shared_.packer.pack(std::move(f), config_.pack_min_bytes);
  const bool accepted = lost_in_sending(*f) || conn_.send(std::move(f), supersede_key);
  // Close a half-closed client once all its requests are answered.
  if (half_closed_ns_ != 0 && outstanding_ == 0) finish(close_reason::peer_closed);
  return accepted;
}

void session::finish(close_reason reason) {
  if (conn_.now() == connection::state::closed) return;
  conn_.finish(reason);
  if (conn_.now() == connection::state::finishing)
    arm_deadline(config_.handshake_timeout_ms, reason);
}

void session::on_open(connection&) {
  hello_ns_ = shared_.io.now_ns();
  arm_deadline(
      info_.chan == channel::probe ? config_.probe_timeout_ms : config_.handshake_timeout_ms,
      close_reason::handshake_timeout);
}

void session::on_frames(connection&, std::vector<frame_ptr>& frames) {
  received_ns_ = shared_.io.now_ns();
  if (conn_.now() == connection::state::opening) {
    const frame_ptr first = std::move(frames.front());
    if (lost_in_receiving(*first)) return;
    frames.erase(frames.begin());
    handle_hello(*first);
  }
  if (!open()) return;
  handle_pings(frames);
  if constexpr (fault::compiled_in)
    std::erase_if(frames, [](const frame_ptr& f) { return lost_in_receiving(*f); });
  if (frames.empty() || !open() || info_.chan == channel::probe) return;
  if (!unpack(frames)) return conn_.close(close_reason::bad_frame);
  if (info_.role == peer_role::client)
    outstanding_ += static_cast<std::uint32_t>(
        std::ranges::count_if(frames, [](const auto& f) { return is_request(f->header().kind); }));
  owner_.on_frames(*this, frames);
}

void session::on_half_closed(connection&) {
  if (info_.role == peer_role::client && open() && (outstanding_ > 0 || conn_.queued_bytes() > 0)) {
    half_closed_ns_ = std::max<std::uint64_t>(1, shared_.io.now_ns());
    if (outstanding_ == 0) finish(close_reason::peer_closed);
    return;
  }
  conn_.close(close_reason::peer_closed);
}

void session::on_unexpected_tls(connection&) {
  if (info_.outgoing) return conn_.close(close_reason::bad_handshake);
  const auto why = make_error(
      errc::unauthenticated, "it uses TLS, but this node does not",
      "set --tls-ca, --tls-cert and --tls-key on all nodes and clients of a cluster, or on none");
  report_tls_failure(tls_failure::plaintext, why);
  refuse(make_error(errc::unauthenticated, "this node does not use TLS"));
}

void session::on_dirty(connection&) { owner_.on_dirty(*this); }

void session::on_closed(connection&, close_reason reason) {
  shared_.io.cancel(deadline_);
  closed_reason_ = reason;
  if (tls_ && tls_->problem && !announced_)
    report_tls_failure(
        tls_->problem->what,
        make_error(errc::unauthenticated, tls_->problem->message, tls_->problem->hint));
  owner_.on_closed(*this);
}

// Decompresses packed frames in place. Returns false if one is malformed, or if compression was not
// negotiated.
bool session::unpack(std::vector<frame_ptr>& frames) {
  for (auto& f : frames) {
    if ((f->header().flags & frame_packed) == 0) continue;
    if (!packs_) return false;
    f = shared_.packer.unpack(*f, config_.frame_max_bytes);
    if (!f) return false;
  }
  return true;
}

void session::handle_hello(const frame& first) {
  if (first.header().kind != frame_kind::hello || first.header().flags != 0)
    return conn_.close(close_reason::bad_handshake);
  const auto remote_hello = decode_hello(first.body().bytes());
  if (!remote_hello) return conn_.close(close_reason::bad_handshake);
  // A dialler checks too, because any user can listen on the port of a node that is down. A
  // listener that requires TLS says so and closes at once, and believing that does no harm.
  const bool only_demands_tls = info_.outgoing && remote_hello->refusal == errc::unauthenticated;
  if (const auto why = tls_ || only_demands_tls ? std::nullopt : check_local_owner(conn_.fd())) {
    owner_.on_refused(*this, *why);
    return info_.outgoing ? conn_.close(close_reason::refused) : refuse(*why);
  }
  if (!remote_hello->second_address.empty())
    info_.second = address::parse(remote_hello->second_address).value_or(address{});
  if (info_.outgoing)
    handle_listener_hello(*remote_hello);
  else
    handle_dialler_hello(*remote_hello);
}

void session::handle_dialler_hello(const hello& remote_hello) {
  const bool is_certified = tls_ && tls_->other;
  if (tls_ && !is_certified && !has_token(remote_hello)) {
    report_tls_failure(tls_failure::no_certificate,
                       make_error(errc::unauthenticated, "it has no certificate",
                                  "clients need a token, or --tls-ca, --tls-cert and --tls-key"));
    return refuse(make_error(errc::unauthenticated, "it requires a client certificate"));
  }
  if (const auto wrong =
          is_certified ? check_certificate(remote_hello, *tls_->other) : std::nullopt) {
    report_tls_failure(tls_failure::wrong_identity, *wrong);
    return refuse(*wrong);
  }
  const auto trust = trust_of(remote_hello.role == peer_role::peer ? remote_hello.node : node_id{});
  if (trust == peer_trust::member &&
      expects_us_as_member(remote_hello, configured_identity(config_)))
    owner_.on_expected_by(*this, remote_hello.cluster);
  if (const auto wrong = check_dialler(remote_hello, configured_identity(config_)))
    return refuse(*wrong);
  if (trust == peer_trust::unknown_peer) {
    const auto why = unknown_key_error(config_.self, remote_hello.node);
    report_tls_failure(tls_failure::wrong_identity, why);
    return refuse(why);
  }
  if (const auto why = owner_.client_refusal(); why && remote_hello.role == peer_role::client)
    return refuse(*why);
  if (remote_hello.role == peer_role::client && remote_hello.chan == channel::probe)
    return conn_.close(close_reason::bad_handshake);
  info_.role = remote_hello.role;
  if (tls_) info_.credentials = proof_of(*tls_, remote_hello);
  info_.chan = remote_hello.chan;
  info_.node = remote_hello.role == peer_role::peer ? remote_hello.node : node_id{};
  info_.level = remote_hello.level;
  if (const auto where = address::parse(remote_hello.advertise)) info_.listens = *where;
  if (!owner_.admit(*this))
    return refuse(make_error(errc::overloaded, "this node has too many connections"));
  packs_ = remote_hello.role == peer_role::peer && remote_hello.packs;
  if (remote_hello.role == peer_role::peer) conn_.trust();
  auto local_hello = own_hello(config_);
  local_hello.chan = remote_hello.chan;
  conn_.send_hello(encode_hello(local_hello));
  if (info_.role == peer_role::peer && is_stream(info_.chan)) return hand_over();
  announce();
}

/// Keys are checked only for peers, and only with TLS.
peer_trust session::trust_of(node_id peer) {
  return tls_ && peer ? owner_.trust_of(peer, tls_->key) : peer_trust::member;
}

void session::hand_over() {
  auto stream = conn_.hand_over();
  if (!stream) return;
  shared_.counters.established.add();
  owner_.on_stream(*this, std::move(stream));
}

void session::handle_listener_hello(const hello& remote_hello) {
  if (const auto rejected = verify_listener(remote_hello, configured_identity(config_), info_.node,
                                            tls_ ? &*tls_->other : nullptr, trust_of(info_.node))) {
    if (rejected->is_wrong_identity)
      report_tls_failure(tls_failure::wrong_identity, rejected->why);
    else
      owner_.on_refused(*this, rejected->why);
    return conn_.close(close_reason::refused);
  }
  if (tls_) info_.credentials = proof_of(*tls_, remote_hello);
  packs_ = remote_hello.packs;
  info_.level = remote_hello.level;
  round_trip_.note(shared_.io.now_ns() - hello_ns_);
  announce();
}

void session::report_tls_failure(tls_failure what, const error& why) {
  shared_.counters.tls_failures[static_cast<std::size_t>(what)].add();
  owner_.on_refused(*this, why);
}

void session::refuse(const error& why) {
  if (!owner_.may_linger(*this)) return conn_.close(close_reason::refused);
  auto local_hello = own_hello(config_);
  local_hello.refusal = why.code;
  local_hello.refusal_message = why.message;
  conn_.send_hello(encode_hello(local_hello));
  finish(close_reason::refused);
}

void session::announce() {
  shared_.io.cancel(deadline_);
  conn_.set_open();
  announced_ = true;
  shared_.counters.established.add();
  shared_.counters.connections.add();
  owner_.on_ready(*this);
}

// Answers pings, processes ping replies, and removes both from `frames`.
void session::handle_pings(std::vector<frame_ptr>& frames) {
  const auto is_ping = [this](const frame_ptr& f) {
    const auto& h = f->header();
    if (h.kind != frame_kind::hello) return false;
    if (h.length != 0) {
      if (info_.chan != channel::probe) conn_.close(close_reason::bad_frame);  // a second handshake
    } else if (h.deadline_ms != 0) {
      // This fails only if the queue is full, and then a lost ping reply is harmless.
      (void)conn_.send(ping_frame(h.request, false), ping_key);
    } else if (h.request.value() == ping_ns_ && ping_ns_ != 0) {
      on_ping_reply();
    }
    return true;
  };
  std::erase_if(frames, is_ping);
}

void session::ping(std::size_t padding_bytes) {
  if (ping_ns_ != 0 || !open()) return;
  padding_bytes_ = padding_bytes;
  if (info_.chan == channel::probe) {
    const auto bytes =
        std::min<std::size_t>({padding_bytes + counts_of(conn_.fd()).packet_bytes + 1,
                               jumbo_packet_bytes, config_.frame_max_bytes});
    const auto padding = frame::make({.kind = frame_kind::hello, .cls = priority::critical},
                                     slice::copy_of(std::string(bytes, '\0')));
    for (std::size_t sent = 0; sent <= padding_bytes; sent += bytes) (void)conn_.send(padding);
  }
  const auto now_ns = shared_.io.now_ns();
  if (conn_.send(ping_frame(request_id{now_ns}, true), ping_key)) ping_ns_ = now_ns;
}

void session::on_ping_reply() {
  ping_result out{received_ns_ - std::exchange(ping_ns_, 0), padding_bytes_, counts_of(conn_.fd())};
  round_trip_.note(out.took_ns);
  const auto before = std::exchange(counted_, out.packets);
  out.packets.sent -= before.sent;
  out.packets.lost -= std::min(before.lost, out.packets.lost);
  out.packets.packet_bytes = std::min<std::uint32_t>(out.packets.packet_bytes, jumbo_packet_bytes);
  owner_.on_ping_answered(*this, out);
}

// Returns true if an incoming or outgoing frame has been unfinished for too long, which ties up
// memory. The time counts from the first tick that saw the frame.
bool session::is_too_slow(std::uint64_t now_ns) {
  const auto max_ns = config_.frame_timeout_ms * ns_per_ms;
  const auto is_overdue = [&](slow_frame& seen, std::uint64_t frame) {
    if (frame != seen.frame) seen = {frame, now_ns};
    return frame != 0 && now_ns - seen.since_ns > max_ns;
  };
  const bool in = is_overdue(incoming_, conn_.partial_frame());
  const bool out = is_overdue(outgoing_, conn_.waiting_frame());
  return in || out;
}

void session::tick(std::uint64_t now_ns, bool pings_idle) {
  const bool is_idle = used_ns_ < std::exchange(ticked_ns_, now_ns);
  if (!open()) return;
  if (info_.role == peer_role::client && owner_.client_refusal())
    return conn_.close(close_reason::refused);
  if (info_.role == peer_role::client && is_too_slow(now_ns))
    return conn_.close(close_reason::frame_timeout);
  const std::uint64_t silence_max_ns = config_.ping_timeout_ms * ns_per_ms;
  if (info_.outgoing && info_.chan == channel::main) {
    if (ping_ns_ != 0)
      used_ns_ = now_ns;  // the next ping follows as soon as this one is answered
    else if (pings_idle || !is_idle)
      ping();
    if (silent_for_ns(now_ns) > silence_max_ns) conn_.close(close_reason::unresponsive);
  } else if (info_.outgoing && info_.chan == channel::probe) {
    ping();
    if (silent_for_ns(now_ns) > config_.probe_timeout_ms * ns_per_ms)
      conn_.close(close_reason::unresponsive);
  } else if (info_.outgoing) {
    const bool idle =
        conn_.queued_bytes() == 0 && now_ns - used_ns_ > config_.bulk_idle_ms * ns_per_ms;
    if (idle) conn_.close(close_reason::idle);
  } else if (info_.role == peer_role::peer && info_.chan != channel::bulk) {
    // The peer pings us. Allow twice the timeout, because its interval may differ from ours.
    if (now_ns - received_ns_ > 2 * silence_max_ns) conn_.close(close_reason::unresponsive);
  } else if (half_closed_ns_ != 0 && now_ns - half_closed_ns_ > half_closed_max_ns) {
    conn_.close(close_reason::peer_closed);
  }
}

void session::arm_deadline(std::uint32_t ms, close_reason reason) {
  auto& io = shared_.io;
  io.cancel(deadline_);
  deadline_ = io.after(ms * ns_per_ms, [this, reason] { conn_.close(reason); });
}

}  // namespace blixard::net
