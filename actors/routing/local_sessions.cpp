#include "actors/routing/local_sessions.hpp"

#include "runtime/state/rules/access/web_sessions.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::actors {

void local_sessions::open(const pb::Token& token, const std::string& hash, std::int64_t now_ms) {
  state::add_web_session(opened_[token.hash()], hash, now_ms);
}

void local_sessions::end(const pb::Token& token, const std::string& hash) {
  if (const auto own = opened_.find(token.hash()); own != opened_.end())
    state::remove_web_session(own->second, hash);
  if (state::web_session_ends_ms(token, hash) != 0) ended_[hash] = token.hash();
}

std::int64_t local_sessions::ends_ms(const pb::Token& token, const std::string& hash) const {
  if (ended_.contains(hash)) return 0;
  const auto stored_ms = state::web_session_ends_ms(token, hash);
  const auto own = opened_.find(token.hash());
  return stored_ms != 0 || own == opened_.end() ? stored_ms
                                                : state::web_session_ends_ms(own->second, hash);
}

void local_sessions::forget(const state::permissions_view& known) {
  std::erase_if(opened_, [&](const auto& one) { return known.token(one.first) == nullptr; });
  std::erase_if(ended_, [&](const auto& one) {
    const auto* token = known.token(one.second);
    return token == nullptr || state::web_session_ends_ms(*token, one.first) == 0;
  });
}

}  // namespace blixard::actors
