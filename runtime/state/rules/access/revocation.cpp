// See revocation.hpp.
#include "runtime/state/rules/access/revocation.hpp"

#include <algorithm>
#include <map>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/access/enrollment.hpp"
#include "runtime/state/rules/access/tokens.hpp"

namespace blixard::state {
namespace {

/// Sorts the tokens that a revocation reaches into those that end and those that are spared.
class revocation_search {
 public:
  revocation_search(const command_context& w, const revocation& wanted) : w_(w), wanted_(wanted) {
    const auto& all = std::get<token_table>(w.tables.all);
    for (const auto& id : wanted.named) ended.push_back(all.find(id));
    if (w.level() < token_lineage_level) return;
    all.items().for_each([this](const token_table::item& i) { begin_with(*i.message); });
    // Both lists grow while they are read. A token that ends must not be spared by another path.
    for (std::size_t i = 0; i < ended.size(); ++i)
      for (const auto* child : children_[ended[i]->id()]) reach(*child, true);
    for (const auto* token : ended) spare_possible_children(*token);
    for (std::size_t i = 0; i < spared.size(); ++i) spare_possible_children(*spared[i]);
  }

  std::vector<const pb::Token*> ended;
  std::vector<const pb::Token*> spared;

 private:
  void begin_with(const pb::Token& token) {
    if (!token.parent().empty())
      children_[token.parent()].push_back(&token);
    else if (token.creators().empty() && !token.is_session())
      unknown_origin_[token.by()].push_back(&token);
    const auto& leaver = wanted_.leaver;
    if (!leaver.empty() && (token.by() == leaver || std::ranges::count(token.creators(), leaver)))
      reach(token, true);
  }

  void reach(const pb::Token& token, bool may_end) {
    if (wanted_.named.contains(token.id()) || has_admitted_host(w_, token) ||
        !reached_.insert(&token).second)
      return;
    const bool ends = may_end && !token.is_standalone() && !wanted_.keep.contains(token.id());
    (ends ? ended : spared).push_back(&token);
  }

  void spare_possible_children(const pb::Token& token) {
    for (const auto* child : children_[token.id()]) reach(*child, false);
    for (const auto* other : unknown_origin_[token.name()])
      if (other->created_ms() >= token.created_ms()) reach(*other, false);
  }

  const command_context& w_;
  const revocation& wanted_;
  std::map<std::string_view, std::vector<const pb::Token*>> children_;        // by parent
  std::map<std::string_view, std::vector<const pb::Token*>> unknown_origin_;  // by creator
  std::set<const pb::Token*> reached_;
};

void add_creators(const pb::Token& token, std::set<std::string>& to) {
  to.insert(token.by());
  to.insert(token.creators().begin(), token.creators().end());
}

/// Returns the token as it is once the ancestors in `removed` have left the table.
pb::Token with_remaining_parent(pb::Token token, const token_table& all, const token_ids& removed) {
  std::set<std::string> creators;
  add_creators(token, creators);
  // A reused id could form a cycle.
  for (std::size_t i = 0; i < removed.size() && removed.contains(token.parent()); ++i) {
    const auto& parent = *all.find(token.parent());
    // A standalone token is only listed, so it can remember more than those that would end.
    const bool inherits = !parent.is_standalone() || token.is_standalone();
    token.set_parent(inherits ? parent.parent() : "");
    if (inherits && creators.size() <= token_ancestors_max) add_creators(parent, creators);
  }
  token.mutable_creators()->Assign(creators.begin(), creators.end());
  return token;
}

}  // namespace

bool has_admitted_host(const command_context& w, const pb::Token& token) {
  const auto host = w.vms_and_nodes.node(node_id{token.host()});
  return host && is_member(*host) && !token.key().empty() && host->key() == token.key();
}

std::optional<error> validate_parent(const token_table& all, const pb::Token& parent) {
  std::set<std::string> creators;
  std::size_t ancestors = 0;
  for (const auto* one = &parent; one != nullptr && !one->is_standalone();
       one = all.find(one->parent())) {
    add_creators(*one, creators);
    if (std::max(++ancestors, creators.size()) > token_ancestors_max)
      return make_error(errc::quota_exceeded,
                        "token " + parent.id() + " is the end of a chain of more than " +
                            std::to_string(token_ancestors_max) + " tokens, which is the limit",
                        "an admin of '*' can run `token create NAME --standalone`");
  }
  return std::nullopt;
}

tl::expected<pb::Offboarding, error> plan_revocation(const command_context& w,
                                                     const revocation& wanted) {
  revocation_search found{w, wanted};
  std::ranges::sort(found.ended, {}, &pb::Token::id);
  std::ranges::sort(found.spared, {}, &pb::Token::id);
  for (const auto& id : wanted.keep) {
    if (wanted.named.contains(id))
      return tl::unexpected(make_error(
          errc::invalid_argument, "--keep: token " + id + " is itself being revoked",
          "only the tokens that were created by that user, or with that token, can be kept"));
    if (!std::ranges::binary_search(found.spared, id, {}, &pb::Token::id))
      return tl::unexpected(make_error(errc::not_found,
                                       "--keep: this command revokes no token " + quote(id),
                                       "see `token list`"));
  }
  pb::Offboarding out;
  out.set_name(wanted.leaver);
  for (const auto* token : found.ended) *out.add_revoked() = shown_token(*token);
  for (const auto* token : found.spared) {
    const bool is_kept = wanted.keep.contains(token->id());
    if (token->ends_ms() <= w.time_ms && !is_kept) continue;
    auto& shown = *out.add_for_others() = shown_token(*token);
    shown.set_is_standalone(token->is_standalone() || is_kept);
  }
  return out;
}

void revoke_tokens(const command_context& w, const pb::Offboarding& plan) {
  auto& table = std::get<token_table>(w.tables.all);
  for (const auto& spared : plan.for_others()) {
    pb::Token token = *table.find(spared.id());
    token.set_is_standalone(spared.is_standalone());
    table.put(std::move(token));
  }
  token_ids ended;
  for (const auto& token : plan.revoked()) ended.insert(token.id());
  remove_tokens(w, ended);
}

void remove_tokens(const command_context& w, const token_ids& ids) {
  auto& table = std::get<token_table>(w.tables.all);
  const auto is_orphaned = [&](const pb::Token& token) {
    return ids.contains(token.parent()) && !ids.contains(token.id());
  };
  if (w.level() >= token_lineage_level)
    for (const auto& id : find_tokens(w.tables, is_orphaned))
      table.put(with_remaining_parent(*table.find(id), table, ids));
  for (const auto& id : ids) table.erase(id);
}

}  // namespace blixard::state
