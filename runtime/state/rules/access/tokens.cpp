// Access tokens, which authenticate a user, and join tokens, which admit one host (enrollment.cpp).
//
// The client generates the secret; the log holds only its hash. The authenticator checks expiry
// with its own clock. Expired tokens are deleted when the next token for the same user is created.
// revocation.hpp decides which other tokens end with a revoked one.
#include "runtime/state/rules/access/tokens.hpp"

#include <algorithm>
#include <utility>
#include <vector>

#include "messages/domain/error_details.hpp"
#include "messages/domain/identities.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/access/enrollment.hpp"
#include "runtime/state/rules/access/sso.hpp"
#include "runtime/state/rules/access/web_sessions.hpp"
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

/// Returns the token of the same user that was used to create this one. Null if there was none, or
/// if it expired and has been deleted.
const pb::Token* parent_of(const token_table& all, const pb::Token& token) {
  const auto* parent = all.find(token.parent());
  return parent != nullptr && parent->name() == token.name() ? parent : nullptr;
}

/// Returns the token followed by its ancestors of the same user.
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
  if (c.token_create().is_standalone() && t.level() >= token_lineage_level)
    j.require(pb::ROLE_ADMIN, everywhere, "`token create --standalone`");
  // Even a short-lived token for another user, or a join token, could be used to get lasting
  // access.
  const auto* sso = sso_settings(t);
  if (is_sso_user(j.who().name()) && (sso == nullptr || !sso->allows_tokens()))
    j.refuse(make_error(errc::permission_denied,
                        "users who sign in through the provider cannot create tokens",
                        "an admin of '*' can run `sso set --allow-tokens on`"));
}

void authorize_token_revoke(const machine::tables& /*t*/, const pb::Command& c,
                            permission_check& j) {
  // Any role is enough, because revoke_token() finds only tokens that the caller can see.
  j.require_in_any_tenant(pb::ROLE_VIEWER, "`token revoke`");
  if (c.has_token_revoke_except()) j.require(pb::ROLE_ADMIN, everywhere, "`token revoke --keep`");
}

/// Returns true if an expired token should be deleted. Other users' tokens are deleted only when
/// the table is full, because the proposer's clock could be a year ahead.
bool should_prune_token(const command_context& w, const pb::Token& token,
                        const std::string& for_name) {
  const auto kept_ms = token.name().empty() ? join_token_kept_ms : token_kept_ms;
  return w.time_ms - token.ends_ms() > kept_ms &&
         (token.name() == for_name || tokens(w.tables).items().size() >= tokens_max);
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
  const auto* parent = tokens(w.tables).find(w.tables.who.token());
  if (parent != nullptr && !wanted.is_standalone() && w.level() >= token_lineage_level)
    if (auto why = validate_parent(tokens(w.tables), *parent))
      return reject(why->code, std::move(why->message), std::move(why->hint));
  std::size_t all = 0;
  std::size_t of_user = 0;
  tokens(w.tables).items().for_each([&](const token_table::item& i) {
    if (should_prune_token(w, *i.message, wanted.name())) return;
    if (i.message->is_session() && w.level() >= web_sessions_level) return;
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
  if (w.level() >= token_lineage_level) {
    if (own != nullptr) token.set_parent(own->id());
    token.set_is_standalone(wanted.is_standalone());
    token.add_creators(token.by());
  }
  const auto expired = find_tokens(
      w.tables, [&](const pb::Token& one) { return should_prune_token(w, one, wanted.name()); });
  *answer.mutable_tokens()->add_items() = shown_token(token);
  table.put(std::move(token));
  remove_tokens(w, expired);
}

bool is_visible_to_caller(const command_context& w, const pb::Token& token) {
  return is_token_visible(w.tables, token, w.tables.who, w.tables.caller_permissions);
}

/// Returns the token with this id, or else those of the user with this name, if the caller may
/// revoke them. Below token_lineage_level, their descendants are included.
token_ids tokens_named(const command_context& w, const std::string& name) {
  const auto& all = tokens(w.tables);
  const auto* by_id = all.find(name);
  const bool is_user = by_id == nullptr && !name.empty() && w.level() >= offboarding_level;
  const auto is_named = [&](const pb::Token* token) {
    return (is_user ? token->name() == name : token == by_id) && is_visible_to_caller(w, *token);
  };
  return find_tokens(w.tables, [&](const pb::Token& token) {
    return w.level() >= token_lineage_level
               ? is_named(&token)
               : std::ranges::any_of(token_ancestry(all, token), is_named);
  });
}

/// Leaves out the tokens that the caller may not see. Returns how many those are.
int hide_tokens(const command_context& w, google::protobuf::RepeatedPtrField<pb::Token>& list) {
  const int before = list.size();
  const auto is_hidden = [&](const pb::Token& token) { return !is_visible_to_caller(w, token); };
  list.erase(std::remove_if(list.begin(), list.end(), is_hidden), list.end());
  return before - list.size();
}

void revoke_token_except(const command_context& w, const pb::TokenRevoke& wanted,
                         pb::Answer& answer) {
  const auto named = tokens_named(w, wanted.name());
  if (named.empty())
    return refuse(answer, errc::not_found, "there is no token " + quote(wanted.name()),
                  "see `token list`");
  const auto plan =
      plan_revocation(w, {.named = named, .keep = {wanted.keep().begin(), wanted.keep().end()}});
  if (!plan) return set_error(answer, plan.error());
  revoke_tokens(w, *plan);
  if (w.level() < token_lineage_level) {
    answer.mutable_done();
    return;
  }
  auto& shown = *answer.mutable_offboarding() = *plan;
  hide_tokens(w, *shown.mutable_for_others());
  if (const int hidden = hide_tokens(w, *shown.mutable_revoked()); hidden != 0)
    answer.add_warnings("this also revokes tokens that you may not see: " + std::to_string(hidden));
}

void revoke_token(const command_context& w, const std::string& name, pb::Answer& answer) {
  pb::TokenRevoke wanted;
  wanted.set_name(name);
  revoke_token_except(w, wanted, answer);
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
      [](const auto& i) { return shown_token(*i.message).SerializeAsString(); });
}

}  // namespace

std::optional<error> validate_grant_against_tokens(const machine::tables& t,
                                                   const pb::AccessSet& grant,
                                                   std::int64_t now_ms) {
  const auto has_role = [&](std::string_view name) {
    pb::Who who;
    // From level 6, a caller without a name has no role at all, rather than those of "*".
    who.set_name(name == name_of({}) && t.level() < callers_level ? "" : std::string{name});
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

tl::expected<pb::Offboarding, error> credentials_of(const command_context& w,
                                                    const std::string& name,
                                                    const token_ids& keep) {
  const auto is_own = [&](const pb::Token& token) { return token.name() == name; };
  if (w.level() >= token_lineage_level)
    return plan_revocation(w, {find_tokens(w.tables, is_own), name, keep});
  pb::Offboarding out;
  out.set_name(name);
  tokens(w.tables).items().for_each([&](const token_table::item& i) {
    const pb::Token& token = *i.message;
    if (is_own(token) ||
        (token.name().empty() && token.by() == name && !has_admitted_host(w, token)))
      *out.add_revoked() = shown_token(token);
    else if (!token.name().empty() && token.by() == name && token.ends_ms() > w.time_ms)
      *out.add_for_others() = shown_token(token);
  });
  return out;
}

pb::Token shown_token(pb::Token token) {
  token.clear_hash();
  token.clear_creators();
  token.clear_web_sessions();
  return token;
}

const rule_set& token_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set secrets{
      .commands = {{c::kTokenCreateFieldNumber, permissions_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    authorize_token_create, run<&c::token_create, create_token>},
                   {c::kTokenRevokeFieldNumber, permissions_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    authorize_token_revoke, run<&c::token_revoke, revoke_token>},
                   {c::kTokenRevokeExceptFieldNumber, token_lineage_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    authorize_token_revoke, run<&c::token_revoke_except, revoke_token_except>},
                   {c::kWebSessionOpenFieldNumber, web_sessions_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    authorize_web_session, run<&c::web_session_open, open_web_session>},
                   {c::kWebSessionEndFieldNumber, web_sessions_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    authorize_web_session, run<&c::web_session_end, end_web_session>},
                   {c::kTokenUseFieldNumber, audit_level, proposer::node, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::nodes_only,
                    run<&c::token_use, record_token_use>}},
      .queries = {
          {.field = q::kTokenListFieldNumber, .needs = needs::any_role, .list = list_tokens}}};
  return secrets;
}

}  // namespace blixard::state
