// Users and their roles: `access grant`, `revoke`, `delete`, `list` and `whoami` (permissions.hpp).
//
// Access control cannot be switched off. A user without a row in the access table has the roles of
// "*", and "*" is admin unless it has a row. Only an admin of a tenant can grant or revoke roles in
// it. A member's node certificate has all permissions regardless of the table, so administrators
// cannot lock themselves out permanently.
#include <algorithm>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "messages/domain/identities.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/principal.hpp"
#include "runtime/base/faults/injected_access_bugs.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/access/enrollment.hpp"
#include "runtime/state/rules/access/sso.hpp"
#include "runtime/state/rules/access/tokens.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/permissions_view.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t names_max = 10'000;
constexpr int grants_max = 256;  // per user
constexpr std::size_t token_id_bytes = 3;

const access_table& rows(const machine::tables& t) { return std::get<access_table>(t.all); }

permissions permissions_of_user(const access_table::tree& names, std::string_view name) {
  const auto* row = names.find(name);
  if (row == nullptr ||
      (injected(access_bug::empty_row_is_anybody) && row->message->grants().empty()))
    row = names.find(any_user);
  return row == nullptr ? permissions{} : permissions{row->message};
}

permissions permissions_of_caller(const inventory& nodes, const access_table::tree& names,
                                  const token_table::tree& tokens, const pb::Who& who) {
  if (who.outside() || (nodes.level >= callers_level && is_nameless(who)))
    return permissions::none();
  if (who.node() != 0) {
    const auto* node = nodes.find(node_id{who.node()});
    return node == nullptr || is_member(*node->info) ? permissions{} : permissions::none();
  }
  // Check the token again: the authenticator may not have seen its revocation yet.
  if (!who.token().empty() && !injected(access_bug::revoked_token_counts)) {
    const auto* token = tokens.find(std::string_view{who.token()});
    if (token == nullptr || who.name().empty() || token->message->name() != who.name())
      return permissions::none();
    if (token->message->has_identity())
      return permissions_of_groups(names, token->message->identity());
  }
  // Single sign-on never gives the default roles.
  if (nodes.level >= audit_level && (is_sso_user(who.name()) || is_group(who.name())))
    return permissions::none();
  return permissions_of_user(names, who.name());
}

/// Returns the user's row as it will be after the command.
pb::Access row_after(const command_context& w, const pb::AccessSet& wanted) {
  const auto* old = rows(w.tables).find(wanted.name());
  pb::Access row = old == nullptr || wanted.tenant().empty() ? pb::Access{} : *old;
  row.set_name(wanted.name());
  row.clear_last_tenant();
  auto& grants = *row.mutable_grants();
  const auto is_same_tenant = [&](const auto& grant) { return grant.tenant() == wanted.tenant(); };
  const auto same = std::ranges::find_if(grants, is_same_tenant);
  pb::Access::Grant grant = same != grants.end() ? *same : pb::Access::Grant{};
  grants.erase(std::remove_if(grants.begin(), grants.end(), is_same_tenant), grants.end());
  if (wanted.role() == pb::ROLE_NONE) {
    if (grants.empty() && w.level() >= existing_users_level) row.set_last_tenant(wanted.tenant());
    return row;
  }
  grant.set_tenant(wanted.tenant());
  grant.set_role(wanted.role());
  grant.set_audits(wanted.audits() && w.level() >= audit_level);
  record_change(w, grant);
  *grants.Add() = std::move(grant);
  std::sort(grants.pointer_begin(), grants.pointer_end(),
            [](const auto* a, const auto* b) { return a->tenant() < b->tenant(); });
  return row;
}

/// Requires the admin role in every tenant in which the user's role changes. Creating a user's
/// first row also removes the roles inherited from "*", and deleting the row restores them.
void authorize_access_set(const machine::tables& t, const pb::Command& c, permission_check& j) {
  const auto& wanted = c.access_set();
  const bool offboards = wanted.offboards() && t.level() >= offboarding_level;
  const std::string_view what = offboards                        ? "`access offboard`"
                                : wanted.forget()                ? "`access delete`"
                                : wanted.role() == pb::ROLE_NONE ? "`access revoke`"
                                                                 : "`access grant`";
  if (wanted.tenant().empty() || wanted.forget())
    return j.require(pb::ROLE_ADMIN, everywhere, std::string{what} + " for all tenants");
  j.require(pb::ROLE_ADMIN, wanted.tenant(), what);
  if (rows(t).find(wanted.name()) != nullptr ||
      (t.level() >= audit_level && is_group(wanted.name())))
    return;
  const auto had = permissions_of_user(rows(t).items(), wanted.name()).grants();
  for (const auto& grant : had.grants())
    j.require(pb::ROLE_ADMIN, grant.tenant(),
              "replacing the roles that " + quote(wanted.name()) + " inherits from '*'");
}

bool is_valid_access(const pb::AccessSet& wanted, std::uint32_t level, pb::Answer& answer) {
  const auto reject = [&](std::string why) {
    refuse(answer, errc::invalid_argument, std::move(why));
    return false;
  };
  const bool has_groups = level >= audit_level;
  if (has_groups && wanted.audits() &&
      (wanted.role() != pb::ROLE_VIEWER || wanted.tenant() != everywhere))
    return reject("the auditor role applies to all tenants");
  if (wanted.name() != any_user && !is_dns_label(wanted.name()) &&
      !(has_groups && is_valid_group(wanted.name())))
    return reject("the name " + quote(wanted.name()) + name_rule);
  if (!pb::Role_IsValid(wanted.role())) return reject("this version does not support that role");
  if (wanted.tenant().empty())
    return wanted.role() == pb::ROLE_NONE ||
           reject("a role requires a tenant, or '*' for all tenants");
  return wanted.tenant() == everywhere || is_dns_label(wanted.tenant()) ||
         reject("tenant " + quote(wanted.tenant()) + name_rule);
}

/// User names are cluster-wide, and a tenant's admin cannot see who has them. Returns true if the
/// name belongs to somebody whom the caller has not added: a listed user whose roles are or were
/// only where the caller is no admin, or an unlisted one who holds a token.
bool is_stranger(const command_context& w, const std::string& name) {
  const auto& caller = w.tables.caller_permissions;
  const auto manages = [&](std::string_view tenant) { return caller.in(tenant) == pb::ROLE_ADMIN; };
  if (manages(everywhere) || !is_dns_label(name)) return false;
  if (const auto* row = rows(w.tables).find(name))
    return !manages(row->last_tenant()) &&
           std::ranges::none_of(row->grants(), manages, &pb::Access::Grant::tenant);
  bool has_token = false;
  std::get<token_table>(w.tables.all).items().for_each([&](const token_table::item& i) {
    has_token = has_token || (i.message->name() == name && i.message->ends_ms() > w.time_ms);
  });
  return has_token;
}

bool has_default_role(const machine::tables& t) {
  return permissions_of_user(rows(t).items(), any_user).highest_role() != pb::ROLE_NONE;
}

/// A row without roles stays if the user's certificate would otherwise get the default roles.
void offboard_user(const command_context& w, const pb::AccessSet& wanted, pb::Answer& answer) {
  const auto& name = wanted.name();
  if (!is_dns_label(name) && !is_sso_user(name))
    return refuse(answer, errc::invalid_argument, quote(name) + " is not the name of a user");
  auto& table = std::get<access_table>(w.tables.all);
  auto found = credentials_of(w, name, {wanted.keep().begin(), wanted.keep().end()});
  if (!found) return set_error(answer, found.error());
  const bool keeps_row = is_dns_label(name) && has_default_role(w.tables);
  const bool had_row = table.erase(name);
  if (!had_row && !keeps_row && found->revoked().empty() && found->for_others().empty())
    return refuse(answer, errc::not_found, quote(name) + " has no roles and no tokens",
                  "see `access list` and `token list`");
  if (keeps_row && table.items().size() >= names_max && !had_row)
    return refuse(answer, errc::quota_exceeded,
                  "the cluster has " + std::to_string(names_max) + " users, which is the limit",
                  "`access delete NAME` removes one");
  if (keeps_row) {
    pb::Access row;
    row.set_name(name);
    table.put(std::move(row));
  }
  revoke_tokens(w, *found);
  *answer.mutable_offboarding() = std::move(*found);
}

/// A token of a deleted user would work again for the next user of that name.
void end_credentials_of_deleted(const command_context& w, const std::string& name,
                                pb::Answer& answer) {
  constexpr int listed_max = 20;
  const auto found = credentials_of(w, name).value();
  if (found.revoked().empty()) return;
  std::string ids;
  for (int i = 0; i < std::min(found.revoked_size(), listed_max); ++i) {
    const auto& token = found.revoked(i);
    ids += (i == 0 ? "" : ", ") + token.id();
    if (!token.name().empty() && token.name() != name) ids += " of " + token.name();
  }
  if (found.revoked_size() > listed_max) ids += " and more";
  if (has_default_role(w.tables))
    return answer.add_warnings(
        name + " has the default roles now, and these tokens and invitations stay valid: " + ids +
        "; `access offboard " + name + "` ends them");
  revoke_tokens(w, found);
  answer.add_warnings("the tokens and open invitations that " + name +
                      " holds or has created are revoked: " + ids);
}

void set_access(const command_context& w, const pb::AccessSet& wanted, pb::Answer& answer) {
  if (wanted.forget() && wanted.offboards() && w.level() >= offboarding_level)
    return offboard_user(w, wanted, answer);
  if (!is_valid_access(wanted, w.level(), answer)) return;
  auto& table = std::get<access_table>(w.tables.all);
  if (wanted.forget()) {
    if (!table.erase(wanted.name()))
      return refuse(answer, errc::not_found, quote(wanted.name()) + " is not in the access list",
                    "see `access list`");
    if (w.level() >= offboarding_level) end_credentials_of_deleted(w, wanted.name(), answer);
    answer.mutable_done();
    return;
  }
  if (w.level() >= existing_users_level && wanted.role() != pb::ROLE_NONE &&
      !wanted.existing_user() && is_stranger(w, wanted.name()))
    return refuse(answer, errc::already_exists,
                  "the name " + quote(wanted.name()) + " is taken, and its user would get the role",
                  "for a new person, choose another name, such as " +
                      derived_name(wanted.name(), wanted.tenant()) +
                      "; if you mean that user, add --existing-user",
                  {.names = {wanted.name()}});
  const auto* old = table.find(wanted.name());
  if (auto why = validate_grant_against_tokens(w.tables, wanted, w.time_ms))
    return set_error(answer, *why);
  auto row = row_after(w, wanted);
  const bool revokes_one = wanted.role() == pb::ROLE_NONE && !wanted.tenant().empty();
  if (revokes_one && (old == nullptr || old->grants_size() == row.grants_size()))
    return refuse(answer, errc::not_found,
                  quote(wanted.name()) + " was not granted a role in " + quote(wanted.tenant()),
                  "see `access list`; omit --tenant to revoke all roles of the user");
  if (old == nullptr && table.items().size() >= names_max && wanted.name() != any_user)
    return refuse(answer, errc::quota_exceeded,
                  "the cluster has " + std::to_string(names_max) + " users, which is the limit",
                  "`access delete NAME` removes one");
  if (row.grants_size() > grants_max)
    return refuse(answer, errc::quota_exceeded,
                  "a user can have roles in at most " + std::to_string(grants_max) + " tenants",
                  "use --tenant '*' to grant a role in all tenants");
  auto& shown = *answer.mutable_access()->add_items();
  shown.set_name(row.name());
  for (const auto& grant : row.grants())
    if (w.tables.caller_permissions.in(grant.tenant()) == pb::ROLE_ADMIN)
      *shown.add_grants() = grant;
  table.put(std::move(row));
}

/// Encodes the part of a row that the caller may see: their own roles, and other users' roles in
/// tenants where the caller is admin; an auditor sees all. Returns an empty string if nothing is
/// visible.
std::string visible_row(const pb::Access& row, const std::string& caller, const permissions& has) {
  if (row.name() == caller || has.audits()) return row.SerializeAsString();
  pb::Access shown;
  for (const auto& grant : row.grants())
    if (has.in(grant.tenant()) == pb::ROLE_ADMIN) *shown.add_grants() = grant;
  if (!shown.grants().empty()) shown.set_name(row.name());
  return shown.SerializeAsString();
}

std::unique_ptr<listing> list_access(const machine::tables& t, const pb::Query& query,
                                     const list_options& options) {
  return std::make_unique<named_listing<access_table, pb::AccessItems>>(
      pb::Answer::kAccessFieldNumber, rows(t), query.access_list().limit(),
      query.access_list().after(),
      [caller = query.who().name(), has = options.caller_permissions](const auto& i) {
        return visible_row(*i.message, caller, has);
      });
}

void whoami(const machine::tables& t, const pb::Query& query, pb::Answer& out) {
  const auto& who = query.who();
  auto& caller = *out.mutable_caller();
  *caller.mutable_who() = who;
  *caller.mutable_grants() = t.permissions_of(who).grants().grants();
  caller.set_as_anybody(who.node() == 0 && !is_sso_user(who.name()) &&
                        rows(t).find(who.name()) == nullptr);
  if (const auto* token = std::get<token_table>(t.all).find(who.token())) {
    caller.set_ends_ms(token->ends_ms());
    caller.set_is_session(token->is_session());
  }
  caller.set_own_authority(!std::get<authority_table>(t.all).items().empty());
}

}  // namespace

std::string token_id(std::string_view hash) { return hex_encode(hash.substr(0, token_id_bytes)); }

permissions machine::tables::permissions_of(const pb::Who& caller) const {
  return permissions_of_caller(vms_and_nodes.inventory(), rows(*this).items(),
                               std::get<token_table>(all).items(), caller);
}

permissions machine::permissions_of(const pb::Who& who) const { return t_->permissions_of(who); }

std::optional<error> machine::refusal_of(const pb::Query& query, query_authorizer needs) const {
  permission_check j{query.who(), t_->permissions_of(query.who())};
  needs(*t_, query, j);
  return j.refusal();
}

std::optional<error> machine::refusal_of(const pb::Query& query) const {
  const auto* rule = rule_of_query(static_cast<std::uint32_t>(query.q_case()));
  if (rule != nullptr) return refusal_of(query, rule->needs);
  return refusal_of(query, needs::any_role);  // a completion query, or one that answer() rejects
}

permissions_view machine::for_authenticator() const {
  return {inventory(), rows(*t_).items(), std::get<token_table>(t_->all).items(),
          std::get<authority_table>(t_->all).items(), applied_index()};
}

hash128 machine::permissions_stamp() const noexcept {
  auto sum = rows(*t_).sum();
  sum += std::get<token_table>(t_->all).sum();
  sum += std::get<authority_table>(t_->all).sum();
  return sum;
}

permissions permissions_view::of(const pb::Who& who) const {
  return permissions_of_caller(*nodes, names, tokens, who);
}

const pb::Token* permissions_view::token(std::string_view hash) const {
  const auto id = token_id(hash);
  const auto* found = tokens.find(std::string_view{id});
  return found != nullptr && found->message->hash() == hash ? found->message.get() : nullptr;
}

std::string permissions_view::recorded_key(node_id id) const {
  const auto* node = nodes->find(id);
  if (node != nullptr && is_member(*node->info)) return node->info->key();
  const pb::Token* latest = nullptr;
  tokens.for_each([&](const token_table::item& i) {
    const auto& token = *i.message;
    if (token.host() != id.value() || token.key().empty()) return;
    if (latest == nullptr || token.used_ms() > latest->used_ms()) latest = &token;
  });
  return latest == nullptr ? std::string{} : latest->key();
}

const rule_set& access_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set names_and_roles{
      .commands = {{c::kAccessSetFieldNumber, permissions_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    authorize_access_set, run<&c::access_set, set_access>}},
      .queries = {
          {.field = q::kAccessListFieldNumber, .needs = needs::any_role, .list = list_access},
          {.field = q::kWhoamiFieldNumber, .needs = needs::nothing, .answer = whoami}}};
  return names_and_roles;
}

}  // namespace blixard::state
