// See peer_keys.hpp.
#include "runtime/net/routing/peer_keys.hpp"

#include <algorithm>
#include <sstream>
#include <utility>

#include "runtime/base/text/hex.hpp"

namespace blixard::routing {

// ---------------------------------------------------------------- records

void peer_keys::put(node_id id, note n, updates& out) {
  const auto [at, is_new] = notes_.try_emplace(id);
  auto& known = at->second;
  if (!is_new && n.as_of <= known.as_of) return;
  if (!known.key.empty() && known.key != n.key) out.replaced.push_back(id);
  out.any = out.any || is_new || known.key != n.key || known.removed != n.removed;
  has_keys_ = has_keys_ || !n.key.empty();
  known = std::move(n);
}

peer_keys::updates peer_keys::hear_all(log_index index, notes all) {
  updates out;
  if (index <= whole_) return out;
  whole_ = index;
  for (auto& [id, n] : all) {
    n.as_of = index;
    put(id, std::move(n), out);
  }
  return out;
}

peer_keys::updates peer_keys::hear(node_id about, note n) {
  updates out;
  // A list that contains only members cannot contradict an older removal.
  if (n.as_of > whole_ || (n.removed && !notes_.contains(about))) put(about, std::move(n), out);
  return out;
}

void peer_keys::leader_is(node_id leader, std::uint64_t now_ns) noexcept {
  if (leader)
    leaderless_since_ns_.reset();
  else if (!leaderless_since_ns_)
    leaderless_since_ns_ = now_ns;
  is_out_of_timeout_ = leaderless_since_ns_ && now_ns - *leaderless_since_ns_ >= timeout_ns_;
}

const peer_keys::note* peer_keys::find(node_id id) const {
  const auto found = notes_.find(id);
  return found == notes_.end() ? nullptr : &found->second;
}

peer_standing peer_keys::standing_of(node_id id, std::string_view key) const {
  const auto* known = find(id);
  if (has_keys_ && (known == nullptr || known->key != key)) return peer_standing::stranger;
  return known != nullptr && known->removed ? peer_standing::removed : peer_standing::member;
}

bool peer_keys::follows(node_id removed, node_id leader) const noexcept {
  return removed == leader || (is_out_of_timeout_ && !has_keys_);
}

// ---------------------------------------------------------------- lookups

void peer_keys::doubt(node_id id) {
  doubts_.insert(id);
  if (doubts_.size() > doubts_max) doubts_.erase(*doubts_.rbegin());
}

std::vector<peer_keys::question> peer_keys::ask(std::span<const node_id> connected,
                                                std::uint64_t now_ns) {
  std::vector<question> out;
  if (connected.empty()) return out;
  next_round_ns_ = now_ns + round_ns;
  const auto members = std::min(asked_at_once, connected.size());
  out.reserve(members * doubts_.size());
  for (std::size_t i = 0; i < members; ++i) {
    const auto to = connected[(asked_ + i) % connected.size()];
    for (const auto about : doubts_) out.push_back({to, about});
  }
  ++asked_;
  doubts_.clear();
  return out;
}

// ---------------------------------------------------------------- the file

// The format is a line "CLUSTER INDEX COUNT", then "ID INDEX member|removed KEY|-" for each node.
std::string peer_keys::encode(cluster_id of) const {
  std::ostringstream out;
  out << of.value() << ' ' << whole_.value() << ' ' << notes_.size() << '\n';
  for (const auto& [id, n] : notes_)
    out << id.value() << ' ' << n.as_of.value() << (n.removed ? " removed " : " member ")
        << (n.key.empty() ? "-" : hex_of(n.key)) << '\n';
  return out.str();
}

std::optional<peer_keys> peer_keys::decode(const std::string& text, cluster_id of) {
  std::istringstream in{text};
  std::uint64_t cluster = 0;
  std::uint64_t whole = 0;
  std::size_t count = 0;
  if (!(in >> cluster >> whole >> count) || cluster != of.value() || text.back() != '\n')
    return std::nullopt;
  peer_keys out;
  out.whole_ = log_index{whole};
  for (updates ignored; count > 0; --count) {
    std::uint64_t id = 0;
    std::uint64_t as_of = 0;
    std::string is;
    std::string digits;
    if (!(in >> id >> as_of >> is >> digits)) return std::nullopt;
    auto key = bytes_of_hex(digits);
    if ((is != "member" && is != "removed") || (key.empty() && digits != "-")) return std::nullopt;
    out.put(node_id{id}, {std::move(key), is == "removed", log_index{as_of}}, ignored);
  }
  return out;
}

}  // namespace blixard::routing
