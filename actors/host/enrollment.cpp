#include "actors/host/enrollment.hpp"

#include <poll.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <cerrno>
#include <utility>
#include <vector>

#include "actors/frames.hpp"
#include "actors/watchdog.hpp"
#include "messages/domain/error_details.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/client/client.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/net/io/socket.hpp"
#include "runtime/net/tls/tls_credentials.hpp"
#include "runtime/net/tls/token.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/access/enrollment.hpp"

namespace blixard::actors {
namespace {

constexpr std::uint64_t second_ns = 1'000'000'000;
constexpr std::uint64_t dial_back_ns = 3 * second_ns;
// The delay after a failure, and between a witness's certificate requests.
constexpr std::uint64_t retry_delay_ns = 5 * second_ns;
constexpr std::uint64_t sweep_every_ns = 60 * second_ns;
constexpr std::uint32_t proposal_timeout_ms = 4000;
constexpr std::uint32_t query_timeout_ms = 1000;
constexpr std::uint64_t first_token_ttl_seconds = 3600;

net::authority newest_authority(const state::permissions_view& permissions_state) {
  net::authority out;
  permissions_state.authorities.for_each([&](const state::authority_table::item& i) {
    out.key = i.message->key();
    out.chain.insert(0, i.message->certificate());
  });
  return out;
}

pb::Command authority_set_command(const state::permissions_view& permissions_state,
                                  const net::authority& next) {
  pb::Command c;
  auto& row = *c.mutable_authority_set()->mutable_authority();
  row.set_name(state::next_authority(permissions_state.authorities));
  row.set_certificate(net::certificates_in(next.chain).front());
  row.set_key(next.key);
  return c;
}

bool has_authority(const std::string& chain, const std::string& fingerprint) {
  const auto all = net::authorities_in(chain);
  return std::ranges::find(all, fingerprint) != all.end();
}

std::optional<error> check_clock(std::int64_t remote_ms, node_id self) {
  const auto own_ms = unix_time_ms();
  constexpr auto max_skew = enrollment::clock_skew_max_ms;
  if (remote_ms >= own_ms - max_skew && remote_ms <= own_ms + max_skew) return std::nullopt;
  return make_error(
      errc::invalid_state,
      "the clocks differ: it is " + format_utc(remote_ms) + " on this host, but " +
          format_utc(own_ms) + " on node " + to_string(self),
      "correct the wrong clock with `timedatectl set-ntp true`. The join token was not used");
}

error unreachable_error(node_id self, const std::string& address, const std::string& why) {
  return make_error(
      errc::invalid_state,
      "node " + to_string(self) + " cannot connect to this host at " + address + ": " + why,
      "open that TCP port in the firewall, or choose another address with --address. The join "
      "token was not used");
}

/// Starts a non-blocking connection to the joining host.
tl::expected<unique_fd, error> dial_back(const std::string& address, const pb::Node& self) {
  const auto fail = [&](const std::string& why) {
    return tl::unexpected(unreachable_error(node_id{self.id()}, address, why));
  };
  const auto where = net::address::parse(address);
  if (!where || !net::can_be_dialled(*where))
    return fail("that is not an address that other hosts can connect to");
  const auto own = net::address::parse(self.address());
  if (net::is_loopback(*where) && own && !net::is_loopback(*own))
    return fail("other hosts cannot reach a loopback address");
  auto fd = net::start_connect(*where);
  if (!fd) return fail(system_text(fd.error()));
  return std::move(*fd);
}

/// Returns true if `id` is a running member. Claiming its id would disconnect it immediately, which
/// could cost the cluster its majority.
bool runs_as_member(const shared_info& info, const state::permissions_view& permissions_state,
                    node_id id) {
  const auto* row = permissions_state.nodes->find(id);
  const auto links = info.links.load();
  if (row == nullptr || row->info->removed() || !links) return false;
  return id == info.self || std::ranges::any_of(links->links, [id](const auto& l) {
           return l.node == id && l.connected && !l.silent;
         });
}

}  // namespace

enrollment::enrollment(caf::actor_config& config, const links& to, const shared_info& info)
    : enrollment_actor::base(config),
      to_(to),
      info_(info),
      has_own_ca_(info.tls && info.tls->files().of_cluster),
      directory_(info.data_dir),
      encodes_(info.registry->counter<metrics::metric::raft_command_encodes>()),
      first_join_token_(has_own_ca_ ? directory_.invitation() : "") {
  set_exception_handler(must_not_throw("enrollment"));
}

enrollment::behavior_type enrollment::make_behavior() {
  return {
      [this](const local_query& q) { on_query(q); },
      [this](const local_answer& a) { on_answer(a); },
      [this](tick_atom) { tick(); },
  };
}

void enrollment::on_query(const local_query& l) {
  if (l.from.is_late(net::monotonic_ns())) return;
  pb::Query q;
  CHECK(parse(q, l.query->body()));  // it was already parsed on arrival
  const auto permissions_state = info_.permissions.load();
  std::optional<error> why;
  if (!has_own_ca_)
    why = make_error(errc::invalid_state, "this cluster has no built-in certificate authority",
                     "`blixard init` creates a cluster that has one");
  else if (!permissions_state || permissions_state->authorities.empty() ||
           permissions_state->nodes->find(info_.self) == nullptr)
    why = make_error(errc::unavailable, "this node has not caught up with the cluster",
                     "try again, or ask another node");
  else if (q.has_rekey())
    why = rekey(l.from);
  else if (q.who().node() == 0)
    why = begin_join(l.from, q);
  else if (const auto& key = q.host_certificate().public_key();
           permissions_state->recorded_key(node_id{q.who().node()}) == net::hash_of_key(key))
    admit(l.from, node_id{q.who().node()}, key);
  else
    why = make_error(errc::permission_denied,
                     "a member can request a certificate only for its own key");
  if (why) refuse(l.from, *why);
}

void enrollment::tick() {
  if (!has_own_ca_) return;
  poll_pending_joins(0);
  const bool is_due = net::monotonic_ns() >= retry_at_ns_;
  if (is_due && info_.witness) fetch_witness_certificate();
  // Until this incarnation has registered, its state may be older than DIR/tls.
  if (is_due && info_.registered.load(std::memory_order_acquire)) sync_with_state();
  track_certificate();
}

// ---------------------------------------------------------------- new nodes

std::optional<error> enrollment::begin_join(const origin& from, const pb::Query& q) {
  const auto& wanted = q.host_certificate();
  const auto permissions_state = info_.permissions.load();
  if (auto why = check_clock(wanted.now_ms(), info_.self)) return why;
  pb::HostClaim claim;
  claim.set_token(q.who().token());
  claim.set_key(net::hash_of_key(wanted.public_key()));
  claim.set_address(wanted.address());
  claim.set_data_of(wanted.data_of());
  if (auto why = state::validate_claim(*permissions_state, claim, unix_time_ms())) return why;
  const auto& invitation =
      *permissions_state->tokens.find(std::string_view{claim.token()})->message;
  const bool is_repeated = !invitation.key().empty();
  if (const node_id id{invitation.host()};
      !is_repeated && runs_as_member(info_, *permissions_state, id))
    return make_error(errc::conflict, "node " + to_string(id) + " is a member and is running",
                      "stop it first, or: cluster remove " + to_string(id));
  if (is_repeated || wanted.only_checks()) {
    admit(from, node_id{is_repeated ? invitation.host() : 0}, wanted.public_key());
    return std::nullopt;
  }
  if (const auto dry_run =
          newest_authority(*permissions_state).certify(info_.self, wanted.public_key());
      !dry_run)
    return dry_run.error();
  if (pending_joins_.contains(claim.token()) || pending_joins_.size() >= pending_joins_max) {
    auto e = make_error(errc::overloaded, "this node is busy admitting another node", "try again");
    e.retry_after_ms = 200;
    return e;
  }
  auto fd = dial_back(wanted.address(), *permissions_state->nodes->find(info_.self)->info);
  if (!fd) return fd.error();
  pending_joins_.emplace(q.who().token(),
                         pending_join{from, std::move(claim), wanted.public_key(), std::move(*fd),
                                      net::monotonic_ns() + dial_back_ns});
  poll_pending_joins(2);  // 2 ms is enough on a LAN
  return std::nullopt;
}

void enrollment::poll_pending_joins(int wait_ms) {
  for (auto it = pending_joins_.begin(); it != pending_joins_.end();) {
    auto& n = it->second;
    pollfd watched{.fd = n.probe.get(), .events = POLLOUT, .revents = 0};
    const bool connect_finished = n.probe && ::poll(&watched, 1, wait_ms) == 1;
    if (!n.probe || (!connect_finished && net::monotonic_ns() < n.until_ns)) {
      ++it;
    } else if (const int why = connect_finished ? net::connect_result(watched.fd) : ETIMEDOUT;
               why != 0) {
      refuse(n.from, unreachable_error(info_.self, n.claim.address(), system_text(why)));
      it = pending_joins_.erase(it);
    } else {
      n.probe.reset();
      claim(n);
      ++it;
    }
  }
}

void enrollment::claim(const pending_join& n) {
  pb::Command c;
  *c.mutable_host_claim() = n.claim;
  propose(std::move(c), [this, token = n.claim.token()](const pb::Answer& a) {
    const auto taken = pending_joins_.extract(token);
    const auto& host = taken.mapped();
    if (a.tokens().items().empty()) return refuse(host.from, error_in(a));
    const node_id id{a.tokens().items(0).host()};
    spdlog::info("admitted the host at {} as node {} with join token {}", host.claim.address(),
                 id.value(), token);
    admit(host.from, id, host.public_key);
  });
}

/// Answers with a certificate for node `id`. If `id` is 0, the answer holds only the cluster id.
void enrollment::admit(const origin& from, node_id id, const std::string& public_key) {
  const auto permissions_state = info_.permissions.load();
  pb::Answer a;
  auto& admission = *a.mutable_admission();
  admission.set_cluster_id(info_.cluster.value());
  if (!id) return answer(from, std::move(a));
  const auto by = newest_authority(*permissions_state);
  const auto certificate = by.certify(id, public_key);
  if (!certificate) return refuse(from, certificate.error());
  admission.set_node(id.value());
  admission.set_certificate(*certificate);
  admission.set_authorities(by.chain);
  admission.add_members(permissions_state->nodes->find(info_.self)->info->address());
  permissions_state->nodes->nodes.for_each_from(node_id{}, [&](const state::node_usage& n) {
    // Witnesses never register, so none is listed here.
    if (n.id != info_.self && n.id != id && state::is_healthy(*n.info) && !n.info->removed())
      admission.add_members(n.info->address());
    return static_cast<std::size_t>(admission.members_size()) < net::token::addresses_max;
  });
  answer(from, std::move(a));
}

// ---------------------------------------------------------------- certificate authorities

std::optional<error> enrollment::rekey(const origin& from) {
  if (pending_rekey_)
    return make_error(errc::conflict, "this node is already creating a new certificate authority",
                      "try again");
  const auto permissions_state = info_.permissions.load();
  const auto next = newest_authority(*permissions_state).next(net::new_key());
  if (!next) return next.error();
  pending_rekey_ = pending_rekey{from, net::authorities_in(next->chain).front(), 0};
  propose(authority_set_command(*permissions_state, *next), [this](const pb::Answer& a) {
    if (a.error() != 0)
      return refuse(std::exchange(pending_rekey_, std::nullopt)->from, error_in(a));
    pending_rekey_->until_ns = net::monotonic_ns() + retry_delay_ns;
  });
  return std::nullopt;
}

void enrollment::sync_with_state() {
  const auto permissions_state = info_.permissions.load();
  if (!permissions_state || permissions_state->nodes->level < limits::level_min ||
      !proposed_.empty())
    return;
  const auto raft = info_.raft.load();
  const bool is_alone = raft && raft->conf.voters == std::vector{info_.self} &&
                        raft->conf.learners.empty() && !raft->conf.joint();
  if (permissions_state->authorities.empty() ||
      (is_alone && permissions_state->recorded_key(info_.self) != info_.tls->key()))
    return propose_own_key(*permissions_state);
  if (const auto after = state::next_authority(permissions_state->authorities);
      after != adopted_authority_) {
    if (const auto saved = directory_.adopt(newest_authority(*permissions_state), info_.self);
        !saved)
      return warn_and_back_off("cannot save the cluster's newest certificate authority: " +
                               saved.error().message);
    adopted_authority_ = after;
  }
  if (!first_join_token_.empty()) return propose_first_join_token();
  const auto now = net::monotonic_ns();
  if (!info_.flags->is_leader() || now - last_sweep_ns_ < sweep_every_ns) return;
  const auto expired = state::expired_claims(*permissions_state, unix_time_ms());
  if (expired.size() < 2) last_sweep_ns_ = now;
  if (expired.empty()) return;
  pb::Command c;
  c.set_token_revoke(expired.front());
  propose(std::move(c), [](const pb::Answer&) {});
}

/// Proposes the CA in DIR/tls after `init` or `restore`. This also covers a single-node cluster
/// that has lost its TLS files and has no other member to invite it: `init` creates a new CA, and
/// the CA in the state signs it.
void enrollment::propose_own_key(const state::permissions_view& permissions_state) {
  auto own = directory_.signer();
  if (own && !permissions_state.authorities.empty()) {
    const auto former = newest_authority(permissions_state);
    const bool is_known = has_authority(former.chain, net::authorities_in(own->chain).front());
    own = former.next(is_known ? net::new_key() : own->key);
  }
  if (!own)
    return warn_and_back_off("cannot prepare a certificate authority for the cluster: " +
                             own.error().message);
  auto c = authority_set_command(permissions_state, *own);
  c.mutable_authority_set()->set_node(info_.self.value());
  c.mutable_authority_set()->set_key(info_.tls->key());
  // Keep roles that were restored from a backup.
  c.mutable_authority_set()->set_locks(permissions_state.names.empty());
  propose(std::move(c), [this](const pb::Answer& a) {
    if (a.error() != 0)
      return warn_and_back_off("the cluster did not accept the certificate authority: " +
                               a.message());
    spdlog::info("the cluster has its own certificate authority and signs its nodes' certificates");
  });
}

void enrollment::propose_first_join_token() {
  pb::Command c;
  c.mutable_token_create()->set_hash(net::hash_of_secret(first_join_token_));
  c.mutable_token_create()->set_lasts_seconds(first_token_ttl_seconds);
  propose(std::move(c), [this](const pb::Answer& a) {
    if (a.error() != 0 && static_cast<errc>(a.error()) != errc::already_exists)
      return warn_and_back_off("the cluster did not accept the first join token: " + a.message());
    directory_.drop_invitation();
    first_join_token_.clear();
  });
}

void enrollment::fetch_witness_certificate() {
  const auto links = info_.links.load();
  const auto key = directory_.public_key();
  if (!links || !key) return;
  std::vector<endpoint> members;
  for (const auto& l : links->links)
    if (const auto where = parse_endpoint(l.where.to_string()); where && l.connected)
      members.push_back(*where);
  if (members.empty()) return;
  retry_at_ns_ = net::monotonic_ns() + retry_delay_ns;
  client::client member{{.addresses = {members[next_member_++ % members.size()]},
                         .cluster = info_.cluster,
                         .tls = info_.tls}};
  pb::Query q;
  q.mutable_host_certificate()->set_public_key(*key);
  pb::Answer a;
  member.submit({.kind = frame_kind::local, .body = to_slice(q), .timeout_ms = query_timeout_ms},
                [&](const client::reply& reply) {
                  if (reply) (void)a.ParseFromArray(reply->data(), static_cast<int>(reply->size()));
                });
  while (member.outstanding() > 0) member.poll(static_cast<int>(query_timeout_ms));
  // Only move to a newer CA: the member that answered may be behind.
  const auto member_authorities = net::authorities_in(a.admission().authorities());
  if (member_authorities.empty() || member_authorities.front() == info_.tls->authority() ||
      !has_authority(a.admission().authorities(), info_.tls->authority()))
    return;
  if (const auto saved = directory_.store_certificate(a.admission().certificate()); !saved)
    warn_and_back_off("cannot save this node's new certificate: " + saved.error().message);
}

/// Waits until this node uses a certificate from the new CA before it answers `cluster rekey`, so
/// that tokens created afterwards name the new CA. The transport reloads the files by itself.
void enrollment::track_certificate() {
  const auto in_use = info_.tls->authority();
  if (in_use != published_ca_ && directory_.trust_newest()) published_ca_ = in_use;
  if (!pending_rekey_ || pending_rekey_->until_ns == 0) return;
  if (in_use != pending_rekey_->authority && net::monotonic_ns() < pending_rekey_->until_ns) return;
  pb::Answer a;
  a.mutable_done();
  answer(std::exchange(pending_rekey_, std::nullopt)->from, std::move(a));
}

// ---------------------------------------------------------------- messages

void enrollment::propose(pb::Command command, answer_fn then) {
  command.set_time_ms(unix_time_ms());
  last_request_ = last_request_.next();
  proposed_.emplace(last_request_, std::move(then));
  const frame_header head{
      .kind = frame_kind::command, .deadline_ms = proposal_timeout_ms, .request = last_request_};
  send(to_.router, local_request{frame::make(head, encode_command(command, encodes_)),
                                 caf::actor_cast<caf::strong_actor_ptr>(this)});
}

void enrollment::on_answer(const local_answer& a) {
  pb::Answer result;
  if (!parse(result, a.frame->body())) result.set_error(static_cast<std::uint32_t>(errc::internal));
  if (const auto callback = proposed_.extract(a.request); !callback.empty())
    callback.mapped()(result);
}

void enrollment::answer(const origin& to, pb::Answer a) {
  a.set_node(info_.self.value());
  send(to_.router, answers{{{to, answer_frame(to.request, a)}}});
}

void enrollment::refuse(const origin& to, const error& why) {
  send(to_.router, answers{{{to, error_answer(to.request, why, info_.self)}}});
}

void enrollment::warn_and_back_off(const std::string& why) {
  retry_at_ns_ = net::monotonic_ns() + retry_delay_ns;
  if (std::exchange(last_warning_, why) != why) spdlog::warn("{}", why);
}

}  // namespace blixard::actors
