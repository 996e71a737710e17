// See enrollment.hpp.
#include "runtime/state/rules/access/enrollment.hpp"

#include <algorithm>
#include <cstdlib>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/base/faults/injected_access_bugs.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t address_max_bytes = 64;
constexpr std::size_t pem_max_bytes = 1024;
constexpr std::size_t number_digits = 10;
constexpr const char* join_token_hint = "an admin can create a join token with `node invite`";

token_table& tokens_of(const command_context& w) { return std::get<token_table>(w.tables.all); }

template <class Test>  // bool(const pb::Token&)
std::vector<std::string> join_token_ids(const token_table::tree& tokens, const Test& matches) {
  std::vector<std::string> out;
  tokens.for_each([&](const token_table::item& i) {
    if (i.message->name().empty() && matches(*i.message)) out.push_back(i.message->id());
  });
  return out;
}

template <class Test>
void erase_join_tokens(const command_context& w, const Test& matches) {
  for (const auto& id : join_token_ids(tokens_of(w).items(), matches)) tokens_of(w).erase(id);
}

bool is_claim_expired(const pb::Token& claimed, std::int64_t now_ms) {
  return now_ms - claimed.used_ms() > claim_lifetime_ms;
}

void record_node_key(const command_context& w, node_id id, const std::string& key) {
  const auto old = w.vms_and_nodes.node(id);
  if (!old || old->key() == key) return;
  pb::Node now = *old;
  now.set_key(key);
  w.vms_and_nodes.put_node(std::move(now));
}

// ---------------------------------------------------------------- claims

std::optional<error> validate_claim_host(const inventory& in, const pb::Token& join_token,
                                         const pb::HostClaim& claim) {
  const auto data_of = std::to_string(claim.data_of());
  if (claim.data_of() != 0 && claim.data_of() != join_token.host())
    return make_error(
        errc::invalid_state,
        "this host has the data of node " + data_of + ", but the join token is not for that node",
        "an admin can create one for it with `node invite --id " + data_of + "`");
  std::optional<error> why;
  in.nodes.for_each([&](const node_usage& n) {
    if (n.id.value() == join_token.host() || !is_member(*n.info) || claim.address().empty() ||
        n.info->address() != claim.address())
      return;
    why = make_error(errc::conflict, claim.address() + " is the address of node " + to_string(n.id),
                     "if this host replaces that node, an admin can run `node invite --id " +
                         to_string(n.id) + "`");
  });
  return why;
}

std::optional<error> check_claim(const inventory& in, const token_table::tree& tokens,
                                 const pb::HostClaim& claim, std::int64_t now_ms) {
  if (claim.key().size() != sha256::bytes || claim.address().size() > address_max_bytes)
    return make_error(errc::invalid_argument, "a claim requires a key hash and an address");
  const auto* found = tokens.find(std::string_view{claim.token()});
  if (found == nullptr || !found->message->name().empty())
    return make_error(errc::unauthenticated, "there is no join token " + quote(claim.token()),
                      join_token_hint);
  const auto& join_token = *found->message;
  if (join_token.key().empty()) {
    if (now_ms >= join_token.ends_ms() && !injected(access_bug::token_never_expires))
      return make_error(errc::unauthenticated,
                        "this join token expired at " + format_utc(join_token.ends_ms()),
                        join_token_hint);
  } else if ((join_token.key() != claim.key() && !injected(access_bug::token_used_twice)) ||
             is_claim_expired(join_token, now_ms)) {
    return make_error(errc::conflict,
                      "this join token was used at " + format_utc(join_token.used_ms()) +
                          " by the host at " + join_token.used_from() + ", as node " +
                          std::to_string(join_token.host()),
                      std::string{"each host needs its own token; "} + join_token_hint);
  }
  return validate_claim_host(in, join_token, claim);
}

pb::ClusterSettings cluster_settings(const command_context& w) {
  constexpr const char* name = "cluster";
  const auto* old = std::get<settings_table>(w.tables.all).find(name);
  pb::ClusterSettings out = old == nullptr ? pb::ClusterSettings{} : *old;
  out.set_name(name);
  return out;
}

/// Returns an id above all ids ever used that no join token reserves, or 0 if there is none.
std::uint64_t unused_id(const command_context& w) {
  auto highest = injected(access_bug::id_given_again) ? 0 : cluster_settings(w).highest_host();
  w.vms_and_nodes.inventory().nodes.for_each(
      [&](const node_usage& n) { highest = std::max(highest, n.id.value()); });
  std::vector<std::uint64_t> reserved_ids;
  tokens_of(w).items().for_each([&](const token_table::item& i) {
    if (i.message->host() > highest) reserved_ids.push_back(i.message->host());
  });
  std::ranges::sort(reserved_ids);
  auto id = highest + 1;
  for (const auto one : reserved_ids)
    if (one == id) ++id;
  return id;
}

void claim_id(const command_context& w, const pb::HostClaim& claim, pb::Answer& answer) {
  if (auto why = check_claim(w.vms_and_nodes.inventory(), tokens_of(w).items(), claim, w.time_ms))
    return set_error(answer, *why);
  pb::Token join_token = *tokens_of(w).find(claim.token());
  if (join_token.key().empty()) {
    const auto id = join_token.host() != 0 ? join_token.host() : unused_id(w);
    if (id == 0)
      return refuse(answer, errc::invalid_state, "the highest possible node id has been used",
                    "an admin can choose a free id with `node invite --id N`");
    erase_join_tokens(w, [&](const pb::Token& t) { return t.host() == id && !t.key().empty(); });
    join_token.set_host(id);
    join_token.set_key(claim.key());
    join_token.set_used_ms(w.time_ms);
    join_token.set_used_from(claim.address());
    tokens_of(w).put(join_token);
    auto all = cluster_settings(w);
    all.set_highest_host(std::max(all.highest_host(), id));
    std::get<settings_table>(w.tables.all).put(std::move(all));
    if (const auto node = w.vms_and_nodes.node(node_id{id}); node && is_member(*node))
      record_node_key(w, node_id{id}, claim.key());
  }
  if (injected(access_bug::claim_gives_new_id) && join_token.used_ms() != w.time_ms)
    join_token.set_host(unused_id(w));
  join_token.clear_hash();
  *answer.mutable_tokens()->add_items() = std::move(join_token);
}

// ---------------------------------------------------------------- certificate authorities

std::vector<pb::Authority> rows_of(const authority_table& table) {
  std::vector<pb::Authority> out;
  table.items().for_each([&](const authority_table::item& i) { out.push_back(*i.message); });
  return out;
}

bool validate_authority(const command_context& w, const pb::AuthoritySet& wanted,
                        pb::Answer& answer) {
  const auto& all = std::get<authority_table>(w.tables.all).items();
  const auto& next = wanted.authority();
  const auto is_pem = [](const auto& text) {
    return !text.empty() && text.size() <= pem_max_bytes;
  };
  const auto node = w.vms_and_nodes.node(node_id{wanted.node()});
  const bool records_key = all.empty() || !wanted.key().empty();
  if (!is_pem(next.certificate()) || !is_pem(next.key()))
    refuse(answer, errc::invalid_argument,
           "a certificate authority requires a certificate and a key");
  else if (next.name() != next_authority(all))
    refuse(answer, errc::conflict, "the cluster's certificate authority changed in the meantime",
           "run the command again");
  else if (records_key && (wanted.key().size() != sha256::bytes || !node || !is_member(*node)))
    refuse(answer, errc::invalid_argument,
           "this certificate authority requires a member node and the hash of its key");
  else
    return true;
  return false;
}

/// Adds a CA. Each CA is signed by the previous one, so only the newest keeps its private key.
void set_authority(const command_context& w, const pb::AuthoritySet& wanted, pb::Answer& answer) {
  if (!validate_authority(w, wanted, answer)) return;
  auto& table = std::get<authority_table>(w.tables.all);
  auto former = rows_of(table);
  if (former.size() == authorities_max) table.erase(former.front().name());
  if (!former.empty()) {
    former.back().clear_key();
    table.put(former.back());
  }
  pb::Authority next;
  next.set_name(wanted.authority().name());
  next.set_certificate(wanted.authority().certificate());
  next.set_key(wanted.authority().key());
  next.set_created_ms(w.time_ms);
  table.put(std::move(next));
  if (!wanted.key().empty()) {
    erase_join_tokens(
        w, [&](const pb::Token& t) { return t.host() == wanted.node() && !t.key().empty(); });
    record_node_key(w, node_id{wanted.node()}, wanted.key());
  }
  auto& names = std::get<access_table>(w.tables.all);
  if (former.empty() && wanted.locks() && names.find(any_user) == nullptr) {
    pb::Access nothing;
    nothing.set_name(std::string{any_user});
    names.put(std::move(nothing));
  }
  answer.mutable_done();
}

}  // namespace

std::optional<error> validate_claim(const permissions_view& known, const pb::HostClaim& claim,
                                    std::int64_t now_ms) {
  return check_claim(*known.nodes, known.tokens, claim, now_ms);
}

std::vector<std::string> expired_claims(const permissions_view& known, std::int64_t now_ms) {
  return join_token_ids(known.tokens, [&](const pb::Token& t) {
    return !t.key().empty() && is_claim_expired(t, now_ms);
  });
}

std::string next_authority(const authority_table::tree& all) {
  std::uint64_t last = 0;
  all.for_each([&](const authority_table::item& i) {
    last = std::strtoull(i.message->name().c_str(), nullptr, 10);
  });
  const auto digits = std::to_string(last + 1);
  return std::string(number_digits - std::min(number_digits, digits.size()), '0') + digits;
}

void update_enrollment(const command_context& w, const pb::ConfChange& change) {
  for (const auto& c : change.changes()) {
    const auto is_for_node = [&](const pb::Token& t) {
      return c.node() != 0 && t.host() == c.node();
    };
    if (c.op() == pb::CONF_REMOVE) erase_join_tokens(w, is_for_node);
    for (const auto& id : join_token_ids(tokens_of(w).items(), is_for_node))
      if (const auto& key = tokens_of(w).find(id)->key(); !key.empty())
        record_node_key(w, node_id{c.node()}, key);
  }
}

void clear_enrollment(const command_context& w) {
  erase_join_tokens(w, [](const pb::Token&) { return true; });
  auto& table = std::get<authority_table>(w.tables.all);
  for (const auto& one : rows_of(table)) table.erase(one.name());
  std::vector<node_id> all;
  w.vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) { all.push_back(n.id); });
  for (const node_id id : all) record_node_key(w, id, {});
}

const rule_set& host_rules() {
  using c = pb::Command;
  static const rule_set hosts{
      .commands = {
          {c::kHostClaimFieldNumber, permissions_level, proposer::node, size_check::not_needed,
           replica_effect::none, data_flow::none, needs::nodes_only, run<&c::host_claim, claim_id>},
          {c::kAuthoritySetFieldNumber, permissions_level, proposer::node, size_check::not_needed,
           replica_effect::none, data_flow::none, needs::nodes_only,
           run<&c::authority_set, set_authority>}}};
  return hosts;
}

}  // namespace blixard::state
