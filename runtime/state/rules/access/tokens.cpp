// Access tokens, which authenticate a user, and join tokens, which admit one host (enrollment.cpp).
//
// The client generates the secret; the log holds only its hash. The authenticator checks expiry
// with its own clock. Expired tokens are deleted when the next token for the same user is created.
#include "runtime/state/rules/access/tokens.hpp"

#include <algorithm>
#include <utility>
#include <vector>

#include "messages/domain/identities.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/access/enrollment.hpp"
#include "runtime/state/rules/access/sso.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/permissions_view.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t tokens_per_user_max = 100;
constexpr std::int64_t day_ms = 24 * 3'600'000;
constexpr std::uint64_t lifetime_max_days = 3650;
// How long an expired token is kept, so that its holder gets the error "expired" rather than
// "unknown".
constexpr std::int64_t token_kept_ms = 30 * day_ms;
constexpr std::int64_t join_token_kept_ms = day_ms;

const token_table& tokens(const machine::tables& t) { return std::get<token_table>(t.all); }

/// Returns the token that was used to create this one. Null if there was none, or if it expired and
/// has been deleted.
const pb::Token* parent_of(const token_table& all, const pb::Token& token) {
  const auto* parent = all.find(token.parent());
  return parent != nullptr && parent->name() == token.name() ? parent : nullptr;
}

/// Returns the token followed by its ancestors.
std::vector<const pb::Token*> token_ancestry(const token_table& all, const pb::Token& token) {
  std::vector<const pb::Token*> out{&token};
  while (out.size() < tokens_per_user_max) {  // a reused id could form a cycle
    const auto* parent = parent_of(all, *out.back());
    if (parent == nullptr) break;
    out.push_back(parent);
  }
  return out;
}

/// A token has all the permissions of its user. Managing it therefore requires being that user, or
/// being admin of every tenant in which the user has a role.
void authorize_token_owner(const machine::tables& t, const std::string& name, std::string_view what,
                           permission_check& j) {
  if (name.empty()) return j.require(pb::ROLE_ADMIN, everywhere, "managing join tokens");
  if (name == j.who().name()) return j.require_in_any_tenant(pb::ROLE_VIEWER, what);
  pb::Who other;
  other.set_name(name);
  const auto has = t.permissions_of(other).grants();
  const auto for_other = std::string{what} + " for " + quote(name);
  // A user without a role could later be granted any role by another admin.
  if (has.grants().empty()) j.require(pb::ROLE_ADMIN, everywhere, for_other + ", who has no role,");
  for (const auto& grant : has.grants())  // never name a tenant hidden from the caller
    j.require(pb::ROLE_ADMIN, j.has().sees(grant.tenant()) ? grant.tenant() : everywhere,
              for_other);
}

bool is_token_visible(const machine::tables& t, const pb::Token& token, const pb::Who& who,
                      const permissions& has) {
  if (has.in(everywhere) == pb::ROLE_ADMIN) return true;
  // The creator can always revoke a token, whichever roles others grant to its user later.
  if (!who.name().empty() && token.by() == who.name()) return true;
  permission_check j{who, has};
  authorize_token_owner(t, token.name(), {}, j);
  return !j.refusal();
}

void authorize_token_create(const machine::tables& t, const pb::Command& c, permission_check& j) {
  const auto& name = c.token_create().name();
  authorize_token_owner(t, name, "`token create`", j);
  // Even a short-lived token for another user, or a join token, could be used to get lasting
  // access.
  const auto* sso = sso_settings(t);
  if (is_sso_user(j.who().name()) && (sso == nullptr || !sso->allows_tokens()))
    j.refuse(make_error(errc::permission_denied,
                        "users who sign in through the provider cannot create tokens",
                        "an admin of '*' can run `sso set --allow-tokens on`"));
}

void authorize_token_revoke(const machine::tables& /*t*/, const pb::Command& /*c*/,
                            permission_check& j) {
  // Any role is enough, because revoke_token() finds only tokens that the caller can see.
  j.require_in_any_tenant(pb::ROLE_VIEWER, "`token revoke`");
}

/// Returns true if an expired token should be deleted. Other users' tokens are deleted only when
/// the table is full, because the proposer's clock could be a year ahead.
bool should_prune_token(const command_context& w, const pb::Token& token,
                        const std::string& for_name) {
  const auto kept_ms = token.name().empty() ? join_token_kept_ms : token_kept_ms;
  return w.time_ms - token.ends_ms() > kept_ms &&
         (token.name() == for_name || tokens(w.tables).items().size() >= tokens_max);
}

void prune_expired_tokens(const command_context& w, const std::string& for_name) {
  std::vector<std::string> ended;
  tokens(w.tables).items().for_each([&](const token_table::item& i) {
    if (should_prune_token(w, *i.message, for_name)) ended.push_back(i.message->id());
  });
  for (const auto& id : ended) std::get<token_table>(w.tables.all).erase(id);
}

bool validate_token(const command_context& w, const pb::TokenCreate& wanted, pb::Answer& answer) {
  const auto reject = [&](errc code, std::string why, std::string hint = {}) {
    refuse(answer, code, std::move(why), std::move(hint));
    return false;
  };
  if (wanted.hash().size() != sha256::bytes)
    return reject(errc::invalid_argument, "a token requires the SHA-256 hash of its secret");
  const bool is_own_identity = is_sso_user(wanted.name()) && wanted.name() == w.tables.who.name();
  if (!wanted.name().empty() && !is_dns_label(wanted.name()) && !is_own_identity)
    return reject(errc::invalid_argument, "the name " + quote(wanted.name()) + name_rule);
  if (!wanted.name().empty() && wanted.host() != 0)
    return reject(errc::invalid_argument, "a token is either for a user or for a host, not both");
  if (wanted.lasts_seconds() == 0 || wanted.lasts_seconds() > lifetime_max_days * (day_ms / 1000))
    return reject(errc::invalid_argument, "a token's lifetime must be from 1 second to " +
                                              std::to_string(lifetime_max_days) + " days");
  if (tokens(w.tables).find(token_id(wanted.hash())) != nullptr)
    return reject(errc::already_exists, "the new token's id is already in use",
                  "run the command again");
  std::size_t all = 0;
  std::size_t of_user = 0;
  tokens(w.tables).items().for_each([&](const token_table::item& i) {
    if (should_prune_token(w, *i.message, wanted.name())) return;
    ++all;
    if (i.message->name() == wanted.name()) ++of_user;
  });
  if (!wanted.name().empty() && of_user >= tokens_per_user_max)
    return reject(
        errc::quota_exceeded,
        quote(wanted.name()) + " has " + std::to_string(of_user) + " tokens, which is the limit",
        "`token revoke ID` removes one");
  return all < tokens_max || reject(errc::quota_exceeded,
                                    "the cluster has " + std::to_string(tokens_max) +
                                        " access and join tokens, which is the limit",
                                    "`token revoke ID` removes one");
}

pb::Token without_hash(pb::Token token) {
  token.clear_hash();
  return token;
}

void create_token(const command_context& w, const pb::TokenCreate& wanted, pb::Answer& answer) {
  if (!validate_token(w, wanted, answer)) return;
  auto& table = std::get<token_table>(w.tables.all);
  const auto& who = w.tables.who;
  pb::Token token;
  token.set_id(token_id(wanted.hash()));
  token.set_hash(wanted.hash());
  token.set_name(wanted.name());
  token.set_host(wanted.host());
  token.set_by(name_of(who));
  token.set_created_ms(w.time_ms);
  token.set_ends_ms(w.time_ms + static_cast<std::int64_t>(wanted.lasts_seconds()) * 1000);
  // A token must not outlive the token that created it, or its holder could renew access forever.
  const auto* own = table.find(who.token());
  const bool is_own = own != nullptr && own->name() == wanted.name();
  if (is_own && own->has_identity()) *token.mutable_identity() = own->identity();
  if (is_own && !own->is_session() &&
      w.tables.caller_permissions.in(everywhere) != pb::ROLE_ADMIN) {
    token.set_ends_ms(std::min(token.ends_ms(), own->ends_ms()));
    token.set_parent(own->id());
  }
  prune_expired_tokens(w, wanted.name());
  *answer.mutable_tokens()->add_items() = without_hash(token);
  table.put(std::move(token));
}

/// Revokes the user's tokens and sessions that the caller may revoke. Returns false if there are
/// none.
bool revoke_tokens_of_user(const command_context& w, const std::string& name, pb::Answer& answer) {
  std::vector<std::string> gone;
  const auto& all = tokens(w.tables);
  const auto is_visible = [&](const pb::Token* token) {
    return is_token_visible(w.tables, *token, w.tables.who, w.tables.caller_permissions);
  };
  all.items().for_each([&](const token_table::item& i) {
    if (!name.empty() && i.message->name() == name &&
        std::ranges::any_of(token_ancestry(all, *i.message), is_visible))
      gone.push_back(i.message->id());
  });
  for (const auto& id : gone) std::get<token_table>(w.tables.all).erase(id);
  if (!gone.empty()) answer.mutable_done();
  return !gone.empty();
}

void revoke_token(const command_context& w, const std::string& id, pb::Answer& answer) {
  auto& table = std::get<token_table>(w.tables.all);
  const auto* token = table.find(id);
  if (token == nullptr && w.level() >= offboarding_level && revoke_tokens_of_user(w, id, answer))
    return;
  if (token == nullptr ||
      !is_token_visible(w.tables, *token, w.tables.who, w.tables.caller_permissions))
    return refuse(answer, errc::not_found, "there is no token " + quote(id), "see `token list`");
  std::vector<std::string> gone;
  table.items().for_each([&](const token_table::item& i) {
    if (i.message->name() == token->name() &&
        std::ranges::count(token_ancestry(table, *i.message), token) != 0)
      gone.push_back(i.message->id());
  });
  for (const auto& one : gone) table.erase(one);
  answer.mutable_done();
}

void record_token_use(const command_context& w, const pb::TokenUse& use, pb::Answer& answer) {
  constexpr std::size_t address_max_bytes = 64;
  answer.mutable_done();
  const auto* known = tokens(w.tables).find(use.id());
  if (known == nullptr || known->name().empty()) return;
  pb::Token token = *known;
  token.set_used_ms(w.time_ms);
  token.set_used_from(bounded(use.from(), address_max_bytes));
  std::get<token_table>(w.tables.all).put(std::move(token));
}

std::unique_ptr<listing> list_tokens(const machine::tables& t, const pb::Query& query,
                                     const list_options& options) {
  const bool sees_all = options.caller_permissions.audits();
  token_table seen;
  if (!sees_all)
    tokens(t).items().for_each([&](const token_table::item& i) {
      if (is_token_visible(t, *i.message, query.who(), options.caller_permissions))
        seen.put(*i.message);
    });
  return std::make_unique<named_listing<token_table, pb::TokenItems>>(
      pb::Answer::kTokensFieldNumber, sees_all ? tokens(t) : seen, query.token_list().limit(),
      query.token_list().after(),
      [](const auto& i) { return without_hash(*i.message).SerializeAsString(); });
}

}  // namespace

std::optional<error> validate_grant_against_tokens(const machine::tables& t,
                                                   const pb::AccessSet& grant,
                                                   std::int64_t now_ms) {
  const auto has_role = [&](std::string_view name) {
    pb::Who who;
    who.set_name(name == name_of({}) ? "" : std::string{name});
    const auto has = t.permissions_of(who);
    return has.in(grant.tenant()) >= grant.role() &&
           (!grant.audits() || t.level() < audit_level || has.audits());
  };
  if (has_role(grant.name())) return std::nullopt;
  std::optional<error> why;
  tokens(t).items().for_each([&](const token_table::item& i) {
    if (why || i.message->name() != grant.name() || i.message->ends_ms() <= now_ms) return;
    const auto& first = *token_ancestry(tokens(t), *i.message).back();
    const auto& creator = first.by();
    // The roles of a user of the provider are known only while that user is the caller.
    const bool is_trusted = is_sso_user(creator) ? creator == t.who.name() : !is_dns_label(creator);
    if (is_trusted || creator == grant.name() || has_role(creator)) return;
    why = make_error(
        errc::invalid_state,
        creator + " created token " + first.id() + " of " + grant.name() +
            " and may have kept it, but does not have the role being granted",
        "run `token revoke " + first.id() + "` first, and create a new token afterwards");
  });
  return why;
}

pb::Offboarding credentials_of(const command_context& w, const std::string& name) {
  pb::Offboarding out;
  out.set_name(name);
  tokens(w.tables).items().for_each([&](const token_table::item& i) {
    const pb::Token& token = *i.message;
    const auto host = w.vms_and_nodes.node(node_id{token.host()});
    const bool has_admitted =
        host && is_member(*host) && !token.key().empty() && host->key() == token.key();
    if (token.name() == name || (token.name().empty() && token.by() == name && !has_admitted))
      *out.add_revoked() = without_hash(token);
    else if (!token.name().empty() && token.by() == name && token.ends_ms() > w.time_ms)
      *out.add_for_others() = without_hash(token);
  });
  return out;
}

const rule_set& token_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set secrets{
      .commands = {{c::kTokenCreateFieldNumber, permissions_level, proposer::client,
                    size_check::not_needed, replica_effect::none, authorize_token_create,
                    run<&c::token_create, create_token>},
                   {c::kTokenRevokeFieldNumber, permissions_level, proposer::client,
                    size_check::not_needed, replica_effect::none, authorize_token_revoke,
                    run<&c::token_revoke, revoke_token>},
                   {c::kTokenUseFieldNumber, audit_level, proposer::node, size_check::not_needed,
                    replica_effect::none, needs::nodes_only, run<&c::token_use, record_token_use>}},
      .queries = {
          {.field = q::kTokenListFieldNumber, .needs = needs::any_role, .list = list_tokens}}};
  return secrets;
}

}  // namespace blixard::state
