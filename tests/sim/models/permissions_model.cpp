#include "tests/sim/models/permissions_model.hpp"

#include <algorithm>

#include "messages/domain/levels.hpp"
#include "messages/domain/principal.hpp"
#include "messages/errc.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/state/tables/machine.hpp"
#include "runtime/state/tables/permissions_view.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim {
namespace {

using roles = std::map<std::string, pb::Role>;

bool is_at_least(pb::Role role, const roles& has, const std::string& tenant) {
  return std::ranges::any_of(has, [&](const auto& grant) {
    return grant.second >= role && (grant.first == "*" || grant.first == tenant);
  });
}

bool is_admin_of_each(const roles& has, const roles& tenants) {
  return std::ranges::all_of(
      tenants, [&](const auto& grant) { return is_at_least(pb::ROLE_ADMIN, has, grant.first); });
}

bool has_code(errc code, const pb::Answer& answer) {
  return answer.error() == static_cast<std::uint32_t>(code);
}

bool was_removed(const pb::Who& who, const state::machine& m) {
  const auto node = m.node(node_id{who.node()});
  return node && (node->removed() || node->state() == pb::NODE_LEFT);
}

/// Summarises the parts of an answer that must be equal on every node and for every retry.
std::string summary_of(const pb::Answer& answer) {
  auto out = "error " + std::to_string(answer.error()) + " at " + std::to_string(answer.index());
  for (const auto& t : answer.tokens().items()) out += ", host " + std::to_string(t.host());
  return out;
}

}  // namespace

void permissions_model::fail(const char* check, const std::string& what) const {
  throw failure(check, "at index " + to_string(read_) + ": " + what);
}

void permissions_model::applied(const entry& e, const pb::Answer& answer,
                                const state::machine& after) {
  if (e.index <= read_) {
    const auto first = answers_.find(e.index);
    if (first != answers_.end() && first->second != summary_of(answer))
      throw failure("equal answers", summary_of(answer) + ", another node has " + first->second);
    return;
  }
  read_ = e.index;
  const auto size = static_cast<int>(e.data.size());
  if (pb::ConfChange change;
      e.kind == entry_kind::conf && change.ParseFromArray(e.data.data(), size)) {
    for (const auto& c : change.changes())
      if (c.op() == pb::CONF_REMOVE)
        std::erase_if(tokens_, [&](const auto& t) { return t.second.host == c.node(); });
    return;
  }
  pb::Command c;
  if (!c.ParseFromArray(e.data.data(), size)) return;
  if (c.has_host_claim()) {
    claim(c, answer, after);
  } else if (c.client().starts_with(official) && is_nameless(c.who()) &&
             after.inventory()->level >= callers_level) {
    if (!has_code(errc::unavailable, answer))
      fail("permissions", "a command without a caller receives " + summary_of(answer));
  } else if (c.client().starts_with(official)) {
    if (!is_repeat(c, answer)) check_command(c, answer, after);
  } else {
    if ((has_code(errc::permission_denied, answer) && !was_removed(c.who(), after)) ||
        (has_code(errc::unavailable, answer) && !c.has_who()))
      fail("nodes are always permitted", "a node's own command was refused: " + answer.message());
    return;
  }
  answers_[e.index] = summary_of(answer);
  compare_tables(after);
}

void permissions_model::answered(const pb::Answer& answer) const {
  const auto there = answers_.find(log_index{answer.index()});
  if (there == answers_.end() || there->second != summary_of(answer))
    throw failure("answers are in the log", "a client has received " + summary_of(answer));
}

// ---------------------------------------------------------------- permissions

permissions_model::roles permissions_model::roles_of(const std::string& name) const {
  if (rows_.contains(name)) return rows_.at(name);
  return rows_.contains("*") ? rows_.at("*") : roles{{"*", pb::ROLE_ADMIN}};
}

permissions_model::roles permissions_model::roles_of(const pb::Who& who,
                                                     const state::machine& m) const {
  if (who.node() != 0) return was_removed(who, m) ? roles{} : roles{{"*", pb::ROLE_ADMIN}};
  if (!who.token().empty() && !tokens_.contains(who.token())) return {};
  return roles_of(who.name());
}

bool permissions_model::may_act_for(const pb::Who& who, const roles& has,
                                    const std::string& name) const {
  if (is_at_least(pb::ROLE_ADMIN, has, "*")) return true;
  if (name.empty()) return false;
  if (name == who.name()) return !has.empty();
  const auto its = roles_of(name);
  return !its.empty() && is_admin_of_each(has, its);
}

bool permissions_model::may(const pb::Command& c, const roles& has) const {
  if (c.has_vm_action()) return is_at_least(pb::ROLE_OPERATOR, has, c.vm_action().tenant());
  if (c.has_node_drain() || c.has_node_cordon()) return is_at_least(pb::ROLE_OPERATOR, has, "*");
  if (c.has_token_create()) return may_act_for(c.who(), has, c.token_create().name());
  if (c.has_token_revoke()) return !has.empty();
  const auto& set = c.access_set();
  if (set.forget() || set.tenant().empty()) return is_at_least(pb::ROLE_ADMIN, has, "*");
  // A name's first row replaces the default roles (`*`), so the caller must be allowed to revoke
  // those.
  return is_at_least(pb::ROLE_ADMIN, has, set.tenant()) &&
         (rows_.contains(set.name()) || is_admin_of_each(has, roles_of(set.name())));
}

bool permissions_model::is_repeat(const pb::Command& c, const pb::Answer& answer) {
  const auto name = c.has_who() ? std::optional{c.who().name()} : std::nullopt;
  const auto [at, is_new] =
      operations_.try_emplace({c.client(), c.seq()}, first_time{name, summary_of(answer)});
  if (is_new) return false;
  const auto& first = at->second;
  if (name && first.name && name != first.name) {
    if (!has_code(errc::conflict, answer))
      fail("retries", "'" + *name + "' repeats a command of '" + *first.name + "', and receives " +
                          summary_of(answer));
  } else if (summary_of(answer) != first.answer) {
    fail("retries", "a retry receives " + summary_of(answer) + " instead of " + first.answer);
  }
  return true;
}

void permissions_model::check_command(const pb::Command& c, const pb::Answer& answer,
                                      const state::machine& m) {
  const auto has = roles_of(c.who(), m);
  const bool is_allowed = may(c, has);
  if (is_allowed == has_code(errc::permission_denied, answer))
    fail("permissions", std::string{is_allowed ? "refused" : "executed"} + ": command " +
                            std::to_string(c.op_case()) + " of '" + c.who().name() + "'" +
                            (c.who().token().empty() ? "" : " with token " + c.who().token()));
  if (is_allowed) carry_out(c, has, m);
}

void permissions_model::make_token(const pb::Command& c, const roles& has, bool records_lineage) {
  const auto& wanted = c.token_create();
  const auto id = hex_encode(wanted.hash().substr(0, 3));
  token made{wanted.name(), c.time_ms() + static_cast<std::int64_t>(wanted.lasts_seconds()) * 1000};
  made.creator = c.who().name();
  if (c.who().node() == 0) made.first_creator = made.creator;
  if (const auto with = tokens_.find(c.who().token()); with != tokens_.end()) {
    const bool is_own = with->second.name == made.name;
    const bool is_bound = is_own && !is_at_least(pb::ROLE_ADMIN, has, "*");
    if (is_bound) made.ends_ms = std::min(made.ends_ms, with->second.ends_ms);
    if (is_bound || records_lineage) {
      made.lineage = with->second.lineage;
      if (is_own) made.first_creator = with->second.first_creator;
    }
  }
  made.lineage.insert(id);
  tokens_[id] = std::move(made);
}

/// Ends these tokens and their descendants, except for join tokens whose host has joined.
void permissions_model::revoke(const std::set<std::string>& ids, const state::machine& m) {
  std::erase_if(tokens_, [&](const auto& one) {
    const token& t = one.second;
    const auto host = m.node(node_id{t.host});
    const bool has_joined = host && !t.key.empty() && host->key() == t.key;
    return !has_joined &&
           std::ranges::any_of(t.lineage, [&](const auto& id) { return ids.contains(id); });
  });
}

/// Returns true if another user would gain the role through a token that they created for this
/// name.
bool permissions_model::escalates_through_token(const pb::Command& c) const {
  const auto& set = c.access_set();
  const auto lacks_it = [&](const std::string& name) {
    return !is_at_least(set.role(), roles_of(name), set.tenant());
  };
  return set.role() != pb::ROLE_NONE && !set.forget() && lacks_it(set.name()) &&
         std::ranges::any_of(tokens_, [&](const auto& one) {
           const auto& t = one.second;
           return t.name == set.name() && t.ends_ms > c.time_ms() && t.first_creator &&
                  t.first_creator != t.name && lacks_it(*t.first_creator);
         });
}

void permissions_model::remove_user(const pb::AccessSet& set, const state::machine& m) {
  const bool had_row = rows_.erase(set.name()) != 0;
  if (m.inventory()->level < offboarding_level) return;
  const bool has_default_role = !roles_of("*").empty();
  if (set.offboards() && has_default_role) rows_[set.name()];
  if (!set.offboards() && (has_default_role || !had_row)) return;
  const bool ends_created = m.inventory()->level >= token_lineage_level;
  std::set<std::string> ids;
  for (const auto& [id, t] : tokens_)
    if (t.name == set.name() || ((t.name.empty() || ends_created) && t.creator == set.name()))
      ids.insert(id);
  revoke(ids, m);
}

void permissions_model::carry_out(const pb::Command& c, const roles& has, const state::machine& m) {
  if (c.has_token_create()) make_token(c, has, m.inventory()->level >= token_lineage_level);
  if (const auto t = tokens_.find(c.token_revoke());
      t != tokens_.end() && (may_act_for(c.who(), has, t->second.name) ||
                             (!c.who().name().empty() && t->second.creator == c.who().name()))) {
    tokens_.erase(t);
    revoke({c.token_revoke()}, m);
  }
  if (c.has_access_set() && escalates_through_token(c)) return;
  if (!c.has_access_set()) return;
  const auto& set = c.access_set();
  if (set.forget())
    remove_user(set, m);
  else if (set.tenant().empty())
    rows_[set.name()].clear();
  else if (set.role() != pb::ROLE_NONE)
    rows_[set.name()][set.tenant()] = set.role();
  else if (rows_.contains(set.name()))
    rows_[set.name()].erase(set.tenant());
}

void permissions_model::compare_tables(const state::machine& m) const {
  const auto known = m.for_authenticator();
  std::map<std::string, roles> rows;
  known.names.for_each([&](const auto& i) {
    auto& row = rows[i.message->name()];
    for (const auto& grant : i.message->grants()) row[grant.tenant()] = grant.role();
  });
  if (rows != rows_) fail("permissions", "the roles in the state do not match the log");
  const auto is_present = [&](const auto& t) {
    return known.tokens.find(std::string_view{t.first}) != nullptr;
  };
  if (known.tokens.size() != tokens_.size() || !std::ranges::all_of(tokens_, is_present))
    fail("permissions", "the tokens in the state do not match the log");
}

// ---------------------------------------------------------------- hosts

void permissions_model::claim(const pb::Command& c, const pb::Answer& answer,
                              const state::machine& m) {
  const auto& key = c.host_claim().key();
  const auto at = tokens_.find(c.host_claim().token());
  auto* const invitation = at != tokens_.end() && at->second.name.empty() ? &at->second : nullptr;
  auto expected = errc::unauthenticated;
  if (invitation != nullptr && !invitation->key.empty())
    expected = invitation->key == key ? errc::ok : errc::conflict;
  else if (invitation != nullptr && c.time_ms() < invitation->ends_ms)
    expected = errc::ok;
  if (!has_code(expected, answer))
    fail("one host per join token", "a claim receives " + summary_of(answer) +
                                        " instead of error " +
                                        std::to_string(static_cast<int>(expected)));
  if (expected != errc::ok) return;
  const auto id = answer.tokens().items(0).host();
  if (invitation->host != 0 && invitation->host != id)
    fail("one id per host", "node " + std::to_string(invitation->host) +
                                " claims again and gets id " + std::to_string(id));
  if (invitation->host == 0 && (!given_.insert(id).second || m.node(node_id{id})))
    fail("node ids are not reused", "a host is given the id " + std::to_string(id));
  invitation->key = key;
  invitation->host = id;
}

}  // namespace blixard::sim
