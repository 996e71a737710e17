// See sso.hpp.
#include "runtime/state/rules/access/sso.hpp"

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "messages/domain/identities.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/saved_state.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/access/tokens.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/saved_state.hpp"
#include "runtime/state/tables/permissions_view.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::string_view sso_key = "sso";
constexpr std::size_t sso_max_bytes = 64 * limits::KiB;
/// How long an expired session is kept, so that its holder is told to sign in again.
constexpr std::int64_t session_kept_ms = 86'400'000;

/// Signs the matching sessions out, and revokes the matching tokens.
template <class Test>
void end_tokens_if(const command_context& w, const Test& test) {
  const auto is_revoked = [&](const pb::Token& t) { return test(t) && !t.is_session(); };
  revoke_tokens(w, plan_revocation(w, {find_tokens(w.tables, is_revoked)}).value());
  remove_tokens(w, find_tokens(w.tables, test));
}

pb::Sso shown_sso(pb::Sso settings) {
  settings.set_has_client_secret(!settings.client_secret().empty());
  settings.clear_client_secret();
  settings.set_has_cli_client_secret(!settings.cli_client_secret().empty());
  settings.clear_cli_client_secret();
  settings.set_has_ca(!settings.ca().empty());
  settings.clear_ca();
  return settings;
}

void remove_cleared_settings(pb::Sso& now) {
  for (const auto field : now.cleared()) {
    if (field == pb::Sso::kClientSecretFieldNumber) now.clear_client_secret();
    if (field == pb::Sso::kCaFieldNumber) now.clear_ca();
    if (field != pb::Sso::kCliClientIdFieldNumber) continue;
    now.clear_cli_client_id();
    now.clear_cli_client_secret();
  }
  now.clear_cleared();
}

/// A secret and a CA belong to one provider, so a new issuer starts from the defaults.
void set_sso(const command_context& w, const pb::Sso& wanted, pb::Answer& answer) {
  const auto* old = sso_settings(w.tables);
  const bool is_same_provider =
      old != nullptr && (wanted.issuer().empty() || wanted.issuer() == old->issuer());
  pb::Sso now;
  now.set_groups_claim("groups");
  now.set_scope("openid profile email");
  now.set_session_seconds(default_session_seconds);
  if (is_same_provider) now = *old;
  now.MergeFrom(wanted);
  now.set_name(std::string{sso_key});
  now.clear_has_client_secret();
  if (w.level() >= cli_client_level && !wanted.cli_client_id().empty()) {
    now.set_cli_client_secret(wanted.cli_client_secret());  // an earlier one is another client's
    if (now.cli_client_id() == now.client_id()) {
      now.clear_cli_client_id();
      now.clear_cli_client_secret();
    }
  }
  if (w.level() >= edited_settings_level) {
    remove_cleared_settings(now);
    now.set_revision(w.applied.value());
  }
  if (now.issuer().empty() || now.client_id().empty())
    return refuse(answer, errc::invalid_argument, "a new provider needs --issuer and --client-id");
  if (now.session_seconds() > session_max_seconds)
    return refuse(answer, errc::invalid_argument, "--session must be at most 7d", {},
                  {.flag = "--session"});
  if (now.ByteSizeLong() > sso_max_bytes)
    return refuse(answer, errc::too_large, "the settings can have at most 64 KiB");
  end_tokens_if(w, [&](const pb::Token& t) {
    return t.has_identity() &&
           (t.identity().issuer() != now.issuer() || !(t.is_session() || now.allows_tokens()));
  });
  mark_set_up_again(w, omitted_sso);
  *answer.mutable_sso() = shown_sso(now);
  std::get<sso_table>(w.tables.all).put(std::move(now));
}

void delete_sso(const command_context& w, const pb::Empty& /*nothing*/, pb::Answer& answer) {
  // A restored backup has sessions, but no settings.
  const auto& tokens = std::get<token_table>(w.tables.all).items();
  const auto before = tokens.size();
  end_tokens_if(w, [](const pb::Token& t) { return t.has_identity(); });
  if (!std::get<sso_table>(w.tables.all).erase(sso_key) && tokens.size() == before)
    return refuse(answer, errc::not_found, sso_is_off().message);
  answer.mutable_done();
}

void show_sso(const machine::tables& t, const pb::Query& /*q*/, pb::Answer& out) {
  if (const auto* settings = sso_settings(t))
    *out.mutable_sso() = shown_sso(*settings);
  else
    refuse(out, errc::not_found, sso_is_off().message, sso_is_off().hint);
}

/// Removes long expired sessions, and the oldest of the user's if it has too many.
void prune_sessions(const command_context& w, const std::string& name) {
  std::vector<std::pair<std::int64_t, std::string>> own;
  auto ended = find_tokens(w.tables, [&](const pb::Token& t) {
    const bool is_old = t.is_session() && w.time_ms - t.ends_ms() > session_kept_ms;
    if (t.is_session() && !is_old && t.name() == name) own.emplace_back(t.created_ms(), t.id());
    return is_old;
  });
  if (own.size() >= sessions_per_user_max) ended.insert(std::ranges::min(own).second);
  remove_tokens(w, ended);
}

pb::Identity with_granted_groups(const machine::tables& t, const pb::Identity& claimed) {
  pb::Identity out = claimed;
  out.clear_groups();
  for (const auto& group : claimed.groups())
    if (const auto* row = std::get<access_table>(t.all).find(std::string{group_prefix} + group);
        row != nullptr && !row->grants().empty() && out.groups_size() < groups_per_session_max)
      out.add_groups(group);
  return out;
}

/// A user keeps the name of earlier sessions and tokens, even if the provider's name has changed.
std::string known_name_of(const token_table& tokens, const pb::SessionCreate& wanted) {
  auto out = wanted.name();
  tokens.items().for_each([&](const token_table::item& i) {
    const auto& known = i.message->identity();
    if (known.issuer() == wanted.identity().issuer() &&
        known.subject() == wanted.identity().subject())
      out = i.message->name();
  });
  return out;
}

void create_session(const command_context& w, const pb::SessionCreate& wanted, pb::Answer& answer) {
  auto& table = std::get<token_table>(w.tables.all);
  const auto* settings = sso_settings(w.tables);
  const auto& claimed = wanted.identity();
  if (settings == nullptr || settings->issuer() != claimed.issuer() ||
      !is_sso_user(wanted.name()) || wanted.hash().size() != sha256::bytes)
    return refuse(answer, errc::conflict, "the provider has changed during the sign-in",
                  "sign in again");
  const auto name = known_name_of(table, wanted);
  pb::Token session;
  session.set_id(token_id(wanted.hash()));
  if (table.find(session.id()) != nullptr)
    return refuse(answer, errc::already_exists, "the new session's id is already in use",
                  "sign in again");
  *session.mutable_identity() = with_granted_groups(w.tables, claimed);
  const bool has_role = !session.identity().groups().empty();
  if (has_role) prune_sessions(w, name);
  const auto is_counted = [&](const pb::Token& t) {
    return t.is_session() || w.level() < web_sessions_level;
  };
  if (has_role && find_tokens(w.tables, is_counted).size() >= tokens_max)
    return refuse(
        answer, errc::quota_exceeded,
        "the cluster has reached its limit of " + std::to_string(tokens_max) + " sessions");
  emit_event(
      w, {"sso", {}, name},
      make_reason(reason::SIGNED_IN, {}, {claimed.issuer(), claimed.subject(), session.id()}));
  if (!has_role) {
    w.tables.pending_events.back().set_error(static_cast<std::uint32_t>(errc::permission_denied));
    name_list groups;
    for (const auto& group : claimed.groups()) groups.add(quote(group));
    return refuse(answer, errc::permission_denied,
                  groups.empty() ? "the provider names no groups for you in the claim " +
                                       quote(settings->groups_claim())
                                 : "none of your groups has a role: " + groups.text(),
                  "an admin can run `access grant group:NAME viewer --tenant TENANT`");
  }
  session.set_hash(wanted.hash());
  session.set_name(name);
  session.set_by(name);
  session.set_is_session(true);
  session.set_created_ms(w.time_ms);
  session.set_ends_ms(w.time_ms + std::int64_t{settings->session_seconds()} * 1000);
  table.put(std::move(session));
  answer.mutable_done();
}

}  // namespace

const pb::Sso* sso_settings(const machine::tables& t) {
  return std::get<sso_table>(t.all).find(sso_key);
}

error sso_is_off() {
  return make_error(errc::not_found, "single sign-on is not set up", "see `help sso set`");
}

permissions permissions_of_groups(const access_table::tree& names, const pb::Identity& identity) {
  std::map<std::string, pb::Access::Grant> by_tenant;
  for (const auto& group : identity.groups()) {
    const auto key = std::string{group_prefix} + group;
    const auto* row = names.find(std::string_view{key});
    if (row == nullptr) continue;
    for (const auto& grant : row->message->grants()) {
      auto& highest = by_tenant[grant.tenant()];
      highest.set_tenant(grant.tenant());
      highest.set_role(std::max(highest.role(), grant.role()));
      highest.set_audits(highest.audits() || grant.audits());
    }
  }
  auto merged = std::make_shared<pb::Access>();
  for (auto& each : by_tenant) *merged->add_grants() = std::move(each.second);
  return permissions{std::move(merged)};
}

const rule_set& sso_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kSsoSetFieldNumber, audit_level, proposer::client, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::admin_of_all,
                    run<&c::sso_set, set_sso>},
                   {c::kSsoDeleteFieldNumber, audit_level, proposer::client, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::admin_of_all,
                    run<&c::sso_delete, delete_sso>},
                   {c::kSessionCreateFieldNumber, audit_level, proposer::node,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::nodes_only, run<&c::session_create, create_session>}},
      .queries = {
          {.field = pb::Query::kSsoShowFieldNumber, .needs = needs::any_role, .answer = show_sso}}};
  return all;
}

}  // namespace blixard::state
