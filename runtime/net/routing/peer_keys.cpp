// See peer_keys.hpp.
#include "runtime/net/routing/peer_keys.hpp"

#include <algorithm>
#include <sstream>
#include <utility>

#include "runtime/base/text/hex.hpp"

namespace blixard::routing {

// ---------------------------------------------------------------- records

void peer_keys::put(node_id id, key_record n, updates& out) {
  const auto [at, is_new] = records_.try_emplace(id);
  auto& known = at->second;
  if (!is_new && n.as_of <= known.as_of) return;
  if (!known.key.empty() && known.key != n.key) out.replaced.push_back(id);
  out.any = out.any || is_new || known.key != n.key || known.removed != n.removed;
  has_keys_ = has_keys_ || !n.key.empty();
  known = std::move(n);
}

peer_keys::updates peer_keys::apply_node_list(log_index index, key_records all) {
  updates out;
  if (index <= list_index_) return out;
  list_index_ = index;
  for (auto& [id, n] : all) {
    n.as_of = index;
    put(id, std::move(n), out);
  }
  return out;
}

peer_keys::updates peer_keys::apply_record(node_id about, key_record n) {
  updates out;
  // A list that contains only members cannot contradict an older removal.
  if (n.as_of > list_index_ || (n.removed && !records_.contains(about)))
    put(about, std::move(n), out);
  return out;
}

void peer_keys::on_leader_changed(node_id leader, std::uint64_t now_ns) noexcept {
  if (leader)
    leaderless_since_ns_.reset();
  else if (!leaderless_since_ns_)
    leaderless_since_ns_ = now_ns;
  leader_timed_out_ = leaderless_since_ns_ && now_ns - *leaderless_since_ns_ >= timeout_ns_;
}

const peer_keys::key_record* peer_keys::find(node_id id) const {
  const auto found = records_.find(id);
  return found == records_.end() ? nullptr : &found->second;
}

peer_trust peer_keys::trust_of(node_id id, std::string_view key) const {
  const auto* known = find(id);
  if (has_keys_ && (known == nullptr || known->key != key)) return peer_trust::unknown_peer;
  return known != nullptr && known->removed ? peer_trust::removed : peer_trust::member;
}

bool peer_keys::accepts_raft_messages_from(node_id removed, node_id leader) const noexcept {
  return removed == leader || (leader_timed_out_ && !has_keys_);
}

// ---------------------------------------------------------------- lookups

void peer_keys::schedule_lookup(node_id id) {
  pending_lookups_.insert(id);
  if (pending_lookups_.size() > lookups_max) pending_lookups_.erase(*pending_lookups_.rbegin());
}

std::vector<peer_keys::key_lookup> peer_keys::start_lookups(std::span<const node_id> connected,
                                                            std::uint64_t now_ns) {
  std::vector<key_lookup> out;
  if (connected.empty()) return out;
  next_round_ns_ = now_ns + round_ns;
  const auto members = std::min(members_per_round, connected.size());
  out.reserve(members * pending_lookups_.size());
  for (std::size_t i = 0; i < members; ++i) {
    const auto to = connected[(rounds_ + i) % connected.size()];
    for (const auto about : pending_lookups_) out.push_back({to, about});
  }
  ++rounds_;
  pending_lookups_.clear();
  return out;
}

// ---------------------------------------------------------------- the file

// The format is a line "CLUSTER INDEX COUNT", then "ID INDEX member|removed KEY|-" for each node.
std::string peer_keys::encode(cluster_id of) const {
  std::ostringstream out;
  out << of.value() << ' ' << list_index_.value() << ' ' << records_.size() << '\n';
  for (const auto& [id, n] : records_)
    out << id.value() << ' ' << n.as_of.value() << (n.removed ? " removed " : " member ")
        << (n.key.empty() ? "-" : hex_encode(n.key)) << '\n';
  return out.str();
}

std::optional<peer_keys> peer_keys::decode(const std::string& text, cluster_id of) {
  std::istringstream in{text};
  std::uint64_t cluster = 0;
  std::uint64_t list_index = 0;
  std::size_t count = 0;
  if (!(in >> cluster >> list_index >> count) || cluster != of.value() || text.back() != '\n')
    return std::nullopt;
  peer_keys out;
  out.list_index_ = log_index{list_index};
  for (updates ignored; count > 0; --count) {
    std::uint64_t id = 0;
    std::uint64_t as_of = 0;
    std::string is;
    std::string digits;
    if (!(in >> id >> as_of >> is >> digits)) return std::nullopt;
    auto key = hex_decode(digits);
    if ((is != "member" && is != "removed") || (key.empty() && digits != "-")) return std::nullopt;
    out.put(node_id{id}, {std::move(key), is == "removed", log_index{as_of}}, ignored);
  }
  return out;
}

}  // namespace blixard::routing
