#include "actors/host/enrollment.hpp"

#include <poll.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <cerrno>
#include <utility>
#include <vector>

#include "actors/frames.hpp"
#include "actors/watchdog.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/client/client.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/net/io/socket.hpp"
#include "runtime/net/tls/tls_credentials.hpp"
#include "runtime/net/tls/token.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/cluster/enrollment.hpp"

namespace blixard::actors {
namespace {

constexpr std::uint64_t second_ns = 1'000'000'000;
constexpr std::uint64_t dial_back_ns = 3 * second_ns;
// The delay after a failure, and between a witness's certificate requests.
constexpr std::uint64_t rest_ns = 5 * second_ns;
constexpr std::uint64_t sweep_every_ns = 60 * second_ns;
constexpr std::uint32_t proposal_ms = 4000;
constexpr std::uint32_t question_ms = 1000;
constexpr std::uint64_t first_word_seconds = 3600;

error error_in(const pb::Answer& a) {
  return make_error(static_cast<errc>(a.error()), a.message(), a.hint());
}

net::authority newest_of(const state::permissions_view& known) {
  net::authority out;
  known.authorities.for_each([&](const state::authority_table::item& i) {
    out.key = i.message->key();
    out.chain.insert(0, i.message->certificate());
  });
  return out;
}

pb::Command set_as_next(const state::permissions_view& known, const net::authority& next) {
  pb::Command c;
  auto& row = *c.mutable_authority_set()->mutable_authority();
  row.set_name(state::next_authority(known.authorities));
  row.set_certificate(net::certificates_in(next.chain).front());
  row.set_key(next.key);
  return c;
}

bool has_authority(const std::string& chain, const std::string& as_in_words) {
  const auto all = net::authorities_in(chain);
  return std::ranges::find(all, as_in_words) != all.end();
}

std::optional<error> why_not_its_clock(std::int64_t its_ms, node_id self) {
  const auto own_ms = unix_time_ms();
  constexpr auto most = host_keeper::clock_off_max_ms;
  if (its_ms >= own_ms - most && its_ms <= own_ms + most) return std::nullopt;
  return make_error(
      errc::invalid_state,
      "the clocks differ: it is " + format_utc(its_ms) + " on this host, but " +
          format_utc(own_ms) + " on node " + to_string(self),
      "correct the wrong clock with `timedatectl set-ntp true`. The join token was not used");
}

error not_reached(node_id self, const std::string& address, const std::string& why) {
  return make_error(
      errc::invalid_state,
      "node " + to_string(self) + " cannot connect to this host at " + address + ": " + why,
      "open that TCP port in the firewall, or choose another address with --address. The join "
      "token was not used");
}

/// Starts a non-blocking connection to the joining host.
tl::expected<unique_fd, error> dial_back(const std::string& address, const pb::Node& self) {
  const auto no = [&](const std::string& why) {
    return tl::unexpected(not_reached(node_id{self.id()}, address, why));
  };
  const auto where = net::address::parse(address);
  if (!where || !net::can_be_dialled(*where))
    return no("that is not an address that other hosts can connect to");
  const auto own = net::address::parse(self.address());
  if (net::is_loopback(*where) && own && !net::is_loopback(*own))
    return no("other hosts cannot reach a loopback address");
  auto fd = net::start_connect(*where);
  if (!fd) return no(system_text(fd.error()));
  return std::move(*fd);
}

/// Returns true if `id` is a running member. Claiming its id would disconnect it immediately, which
/// could cost the cluster its majority.
bool runs_as_member(const shared_info& info, const state::permissions_view& known, node_id id) {
  const auto* row = known.nodes->find(id);
  const auto links = info.links.load();
  if (row == nullptr || row->info->removed() || !links) return false;
  return id == info.self || std::ranges::any_of(links->links, [id](const auto& l) {
           return l.node == id && l.connected && !l.silent;
         });
}

}  // namespace

host_keeper::host_keeper(caf::actor_config& config, const links& to, const shared_info& info)
    : hosts_actor::base(config),
      to_(to),
      info_(info),
      is_own_(info.tls && info.tls->files().of_cluster),
      directory_(info.data_dir),
      encodes_(info.registry->counter<metrics::metric::raft_command_encodes>()),
      invitation_(is_own_ ? directory_.invitation() : "") {
  set_exception_handler(must_not_throw("enrollment"));
}

host_keeper::behavior_type host_keeper::make_behavior() {
  return {
      [this](const local_query& q) { asked(q); },
      [this](const local_answer& a) { heard(a); },
      [this](tick_atom) { tick(); },
  };
}

void host_keeper::asked(const local_query& l) {
  if (l.from.is_late(net::monotonic_ns())) return;
  pb::Query q;
  CHECK(parse(q, l.query->body()));  // it was already parsed on arrival
  const auto known = info_.permissions.load();
  std::optional<error> why;
  if (!is_own_)
    why = make_error(errc::invalid_state, "this cluster has no built-in certificate authority",
                     "`blixard init` creates a cluster that has one");
  else if (!known || known->authorities.empty() || known->nodes->find(info_.self) == nullptr)
    why = make_error(errc::unavailable, "this node has not caught up with the cluster",
                     "try again, or ask another node");
  else if (q.has_rekey())
    why = rekey(l.from);
  else if (q.who().node() == 0)
    why = take_newcomer(l.from, q);
  else if (const auto& key = q.host_certificate().public_key();
           known->noted_key(node_id{q.who().node()}) == net::hash_of_key(key))
    admit(l.from, node_id{q.who().node()}, key);
  else
    why = make_error(errc::permission_denied,
                     "a member can request a certificate only for its own key");
  if (why) refuse(l.from, *why);
}

void host_keeper::tick() {
  if (!is_own_) return;
  look_at_newcomers(0);
  const bool is_due = net::monotonic_ns() >= rests_until_ns_;
  if (is_due && info_.witness) ask_a_member();
  // Until this incarnation has registered, its state may be older than DIR/tls.
  if (is_due && info_.registered.load(std::memory_order_acquire)) follow_state();
  follow_certificate();
}

// ---------------------------------------------------------------- new nodes

std::optional<error> host_keeper::take_newcomer(const origin& from, const pb::Query& q) {
  const auto& wanted = q.host_certificate();
  const auto known = info_.permissions.load();
  if (auto why = why_not_its_clock(wanted.now_ms(), info_.self)) return why;
  pb::HostClaim claim;
  claim.set_token(q.who().token());
  claim.set_key(net::hash_of_key(wanted.public_key()));
  claim.set_address(wanted.address());
  claim.set_data_of(wanted.data_of());
  if (auto why = state::why_not_claimed(*known, claim, unix_time_ms())) return why;
  const auto& invitation = *known->tokens.find(std::string_view{claim.token()})->message;
  const bool is_repeated = !invitation.key().empty();
  if (const node_id id{invitation.host()}; !is_repeated && runs_as_member(info_, *known, id))
    return make_error(errc::conflict, "node " + to_string(id) + " is a member and is running",
                      "stop it first, or: cluster remove " + to_string(id));
  if (is_repeated || wanted.only_checks()) {
    admit(from, node_id{is_repeated ? invitation.host() : 0}, wanted.public_key());
    return std::nullopt;
  }
  if (const auto dry_run = newest_of(*known).certify(info_.self, wanted.public_key()); !dry_run)
    return dry_run.error();
  if (newcomers_.contains(claim.token()) || newcomers_.size() >= newcomers_max) {
    auto e = make_error(errc::overloaded, "this node is busy admitting another node", "try again");
    e.retry_after_ms = 200;
    return e;
  }
  auto fd = dial_back(wanted.address(), *known->nodes->find(info_.self)->info);
  if (!fd) return fd.error();
  newcomers_.emplace(q.who().token(), newcomer{from, std::move(claim), wanted.public_key(),
                                               std::move(*fd), net::monotonic_ns() + dial_back_ns});
  look_at_newcomers(2);  // 2 ms is enough on a LAN
  return std::nullopt;
}

void host_keeper::look_at_newcomers(int wait_ms) {
  for (auto it = newcomers_.begin(); it != newcomers_.end();) {
    auto& n = it->second;
    pollfd watched{.fd = n.dialled.get(), .events = POLLOUT, .revents = 0};
    const bool is_decided = n.dialled && ::poll(&watched, 1, wait_ms) == 1;
    if (!n.dialled || (!is_decided && net::monotonic_ns() < n.until_ns)) {
      ++it;
    } else if (const int why = is_decided ? net::connect_result(watched.fd) : ETIMEDOUT; why != 0) {
      refuse(n.from, not_reached(info_.self, n.claim.address(), system_text(why)));
      it = newcomers_.erase(it);
    } else {
      n.dialled.reset();
      claim(n);
      ++it;
    }
  }
}

void host_keeper::claim(const newcomer& n) {
  pb::Command c;
  *c.mutable_host_claim() = n.claim;
  propose(std::move(c), [this, token = n.claim.token()](const pb::Answer& a) {
    const auto taken = newcomers_.extract(token);
    const auto& host = taken.mapped();
    if (a.tokens().items().empty()) return refuse(host.from, error_in(a));
    const node_id id{a.tokens().items(0).host()};
    spdlog::info("admitted the host at {} as node {} with join token {}", host.claim.address(),
                 id.value(), token);
    admit(host.from, id, host.public_key);
  });
}

/// Answers with a certificate for node `id`. If `id` is 0, the answer holds only the cluster id.
void host_keeper::admit(const origin& from, node_id id, const std::string& public_key) {
  const auto known = info_.permissions.load();
  pb::Answer a;
  auto& admission = *a.mutable_admission();
  admission.set_cluster_id(info_.cluster.value());
  if (!id) return answer(from, std::move(a));
  const auto by = newest_of(*known);
  const auto certificate = by.certify(id, public_key);
  if (!certificate) return refuse(from, certificate.error());
  admission.set_node(id.value());
  admission.set_certificate(*certificate);
  admission.set_authorities(by.chain);
  admission.add_members(known->nodes->find(info_.self)->info->address());
  known->nodes->nodes.for_each_from(node_id{}, [&](const state::node_usage& n) {
    // Witnesses never register, so none is listed here.
    if (n.id != info_.self && n.id != id && state::is_healthy(*n.info) && !n.info->removed())
      admission.add_members(n.info->address());
    return static_cast<std::size_t>(admission.members_size()) < net::word::addresses_max;
  });
  answer(from, std::move(a));
}

// ---------------------------------------------------------------- certificate authorities

std::optional<error> host_keeper::rekey(const origin& from) {
  if (rekeying_)
    return make_error(errc::conflict, "this node is already creating a new certificate authority",
                      "try again");
  const auto known = info_.permissions.load();
  const auto next = newest_of(*known).next(net::new_key());
  if (!next) return next.error();
  rekeying_ = rekeying{from, net::authorities_in(next->chain).front(), 0};
  propose(set_as_next(*known, *next), [this](const pb::Answer& a) {
    if (a.error() != 0) return refuse(std::exchange(rekeying_, std::nullopt)->from, error_in(a));
    rekeying_->until_ns = net::monotonic_ns() + rest_ns;
  });
  return std::nullopt;
}

void host_keeper::follow_state() {
  const auto known = info_.permissions.load();
  if (!known || known->nodes->level < state::permissions_level || !proposed_.empty()) return;
  const auto raft = info_.raft.load();
  const bool is_alone = raft && raft->conf.voters == std::vector{info_.self} &&
                        raft->conf.learners.empty() && !raft->conf.joint();
  if (known->authorities.empty() || (is_alone && known->noted_key(info_.self) != info_.tls->key()))
    return propose_own_key(*known);
  if (const auto after = state::next_authority(known->authorities); after != adopted_) {
    if (const auto kept = directory_.adopt(newest_of(*known), info_.self); !kept)
      return worry("cannot save the cluster's newest certificate authority: " +
                   kept.error().message);
    adopted_ = after;
  }
  if (!invitation_.empty()) return propose_invitation();
  const auto now = net::monotonic_ns();
  if (!info_.flags->is_leader() || now - swept_ns_ < sweep_every_ns) return;
  const auto ended = state::ended_claims(*known, unix_time_ms());
  if (ended.size() < 2) swept_ns_ = now;
  if (ended.empty()) return;
  pb::Command c;
  c.set_token_revoke(ended.front());
  propose(std::move(c), [](const pb::Answer&) {});
}

/// Proposes the CA in DIR/tls after `init` or `restore`. This also covers a single-node cluster
/// that has lost its TLS files and has no other member to invite it: `init` creates a new CA, and
/// the CA in the state signs it.
void host_keeper::propose_own_key(const state::permissions_view& known) {
  auto own = directory_.signer();
  if (own && !known.authorities.empty()) {
    const auto former = newest_of(known);
    const bool is_known = has_authority(former.chain, net::authorities_in(own->chain).front());
    own = former.next(is_known ? net::new_key() : own->key);
  }
  if (!own)
    return worry("cannot prepare a certificate authority for the cluster: " + own.error().message);
  auto c = set_as_next(known, *own);
  c.mutable_authority_set()->set_node(info_.self.value());
  c.mutable_authority_set()->set_key(info_.tls->key());
  // Keep roles that were restored from a backup.
  c.mutable_authority_set()->set_locks(known.names.empty());
  propose(std::move(c), [this](const pb::Answer& a) {
    if (a.error() != 0)
      return worry("the cluster did not accept the certificate authority: " + a.message());
    spdlog::info("the cluster has its own certificate authority and signs its nodes' certificates");
  });
}

void host_keeper::propose_invitation() {
  pb::Command c;
  c.mutable_token_create()->set_hash(net::hash_of_secret(invitation_));
  c.mutable_token_create()->set_lasts_seconds(first_word_seconds);
  propose(std::move(c), [this](const pb::Answer& a) {
    if (a.error() != 0 && static_cast<errc>(a.error()) != errc::already_exists)
      return worry("the cluster did not accept the first join token: " + a.message());
    directory_.drop_invitation();
    invitation_.clear();
  });
}

void host_keeper::ask_a_member() {
  const auto links = info_.links.load();
  const auto key = directory_.public_key();
  if (!links || !key) return;
  std::vector<endpoint> members;
  for (const auto& l : links->links)
    if (const auto where = parse_endpoint(l.where.to_string()); where && l.connected)
      members.push_back(*where);
  if (members.empty()) return;
  rests_until_ns_ = net::monotonic_ns() + rest_ns;
  client::client member{{.addresses = {members[members_asked_++ % members.size()]},
                         .cluster = info_.cluster,
                         .tls = info_.tls}};
  pb::Query q;
  q.mutable_host_certificate()->set_public_key(*key);
  pb::Answer a;
  member.submit({.kind = frame_kind::local, .body = to_slice(q), .timeout_ms = question_ms},
                [&](const client::reply& reply) {
                  if (reply) (void)a.ParseFromArray(reply->data(), static_cast<int>(reply->size()));
                });
  while (member.outstanding() > 0) member.poll(static_cast<int>(question_ms));
  // Only move to a newer CA: the member that answered may be behind.
  const auto theirs = net::authorities_in(a.admission().authorities());
  if (theirs.empty() || theirs.front() == info_.tls->authority() ||
      !has_authority(a.admission().authorities(), info_.tls->authority()))
    return;
  if (const auto kept = directory_.take(a.admission().certificate()); !kept)
    worry("cannot save this node's new certificate: " + kept.error().message);
}

/// Waits until this node uses a certificate from the new CA before it answers `cluster rekey`, so
/// that tokens created afterwards name the new CA. The transport reloads the files by itself.
void host_keeper::follow_certificate() {
  const auto in_use = info_.tls->authority();
  if (in_use != shown_ && directory_.trust_newest()) shown_ = in_use;
  if (!rekeying_ || rekeying_->until_ns == 0) return;
  if (in_use != rekeying_->authority && net::monotonic_ns() < rekeying_->until_ns) return;
  pb::Answer a;
  a.mutable_done();
  answer(std::exchange(rekeying_, std::nullopt)->from, std::move(a));
}

// ---------------------------------------------------------------- messages

void host_keeper::propose(pb::Command command, heard_fn then) {
  command.set_time_ms(unix_time_ms());
  last_request_ = last_request_.next();
  proposed_.emplace(last_request_, std::move(then));
  const frame_header head{
      .kind = frame_kind::command, .deadline_ms = proposal_ms, .request = last_request_};
  send(to_.router, local_request{frame::make(head, encode_command(command, encodes_)),
                                 caf::actor_cast<caf::strong_actor_ptr>(this)});
}

void host_keeper::heard(const local_answer& a) {
  pb::Answer result;
  if (!parse(result, a.frame->body())) result.set_error(static_cast<std::uint32_t>(errc::internal));
  if (const auto waits = proposed_.extract(a.request); !waits.empty()) waits.mapped()(result);
}

void host_keeper::answer(const origin& to, pb::Answer a) {
  a.set_node(info_.self.value());
  send(to_.router, answers{{{to, answer_frame(to.request, a)}}});
}

void host_keeper::refuse(const origin& to, const error& why) {
  send(to_.router, answers{{{to, error_answer(to.request, why, info_.self)}}});
}

void host_keeper::worry(const std::string& why) {
  rests_until_ns_ = net::monotonic_ns() + rest_ns;
  if (std::exchange(worry_, why) != why) spdlog::warn("{}", why);
}

}  // namespace blixard::actors
