// Tests which peers are accepted as members, based on their keys. Each rule is tested separately,
// and then all together in a small simulated cluster with seeded faults.
#include "runtime/net/routing/peer_keys.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <random>

namespace blixard::routing {
namespace {

constexpr auto unknown_peer = peer_trust::unknown_peer;
constexpr auto removed = peer_trust::removed;
constexpr auto member = peer_trust::member;
constexpr node_id n1{1}, n2{2}, n3{3}, n4{4};
constexpr cluster_id ours{7};

/// Returns the keys as of index 100: nodes 1 and 2 are members, and node 3 was removed.
peer_keys with_authority() {
  peer_keys k;
  k.apply_node_list(log_index{100}, {{n1, {"a"}}, {n2, {"b"}}, {n3, {"c", true}}});
  return k;
}

peer_keys with_own_certificates() {
  peer_keys k;
  k.apply_node_list(log_index{100}, {{n1, {}}, {n2, {}}, {n3, {"", true}}});
  return k;
}

TEST(peer_keys, a_peer_is_a_member_only_with_its_recorded_key) {
  const auto k = with_authority();
  EXPECT_EQ(k.trust_of(n2, "b"), member);
  EXPECT_EQ(k.trust_of(n2, "c"), unknown_peer);
  EXPECT_EQ(k.trust_of(n4, "c"), unknown_peer);
  EXPECT_EQ(k.trust_of(n3, "c"), removed);
  EXPECT_EQ(k.trust_of(n3, "x"), unknown_peer);
}

TEST(peer_keys, without_recorded_keys_only_removed_nodes_are_rejected) {
  const auto k = with_own_certificates();
  EXPECT_EQ(k.trust_of(n2, "x"), member);
  EXPECT_EQ(k.trust_of(n4, "x"), member);
  EXPECT_EQ(k.trust_of(n3, "x"), removed);
}

TEST(peer_keys, a_newer_answer_replaces_a_key_and_an_older_one_does_not_bring_it_back) {
  auto k = with_authority();
  EXPECT_EQ(k.apply_record(n2, {"new", false, log_index{200}}).replaced, std::vector{n2});
  EXPECT_FALSE(k.apply_record(n2, {"b", false, log_index{150}}).any);
  EXPECT_EQ(k.trust_of(n2, "new"), member);
  EXPECT_EQ(k.trust_of(n2, "b"), unknown_peer);
}

TEST(peer_keys, replaying_an_old_log_does_not_override_newer_keys) {
  auto k = with_authority();
  k.apply_record(n2, {"third", false, log_index{200}});
  EXPECT_FALSE(k.apply_node_list(log_index{50}, {{n3, {"c"}}, {n4, {"d"}}}).any);
  EXPECT_FALSE(k.apply_node_list(log_index{150}, {{n2, {"second"}}}).any);
  EXPECT_EQ(k.trust_of(n2, "third"), member);
  EXPECT_EQ(k.trust_of(n3, "c"), removed);
  EXPECT_EQ(k.trust_of(n4, "d"), unknown_peer);
  EXPECT_TRUE(k.apply_node_list(log_index{250}, {{n2, {"fourth"}}}).any);
  EXPECT_EQ(k.trust_of(n2, "third"), unknown_peer);
}

TEST(peer_keys, a_removed_node_is_followed_while_it_leads) {
  const auto k = with_authority();
  EXPECT_TRUE(k.accepts_raft_messages_from(n3, n3));
  EXPECT_FALSE(k.accepts_raft_messages_from(n3, n1));
  EXPECT_FALSE(k.accepts_raft_messages_from(n3, {}));
}

TEST(peer_keys, without_keys_a_node_long_without_a_leader_follows_a_removed_one) {
  for (const bool has_keys : {false, true}) {
    auto k = has_keys ? with_authority() : with_own_certificates();
    k.on_leader_changed({}, 5);
    k.on_leader_changed({}, 4 + peer_keys::default_timeout_ns);
    EXPECT_FALSE(k.accepts_raft_messages_from(n3, {}));
    k.on_leader_changed({}, 5 + peer_keys::default_timeout_ns);
    EXPECT_EQ(k.accepts_raft_messages_from(n3, {}), !has_keys);
    k.on_leader_changed(n1, 6 + peer_keys::default_timeout_ns);
    EXPECT_FALSE(k.accepts_raft_messages_from(n3, n1));
  }
}

TEST(peer_keys, key_queries_are_bounded_and_rotate_through_the_members) {
  auto k = with_authority();
  const std::vector members{n1, n2, n4};
  std::set<node_id> asked;
  for (std::uint64_t now = 0; now < 2 * peer_keys::round_ns; now += peer_keys::round_ns) {
    for (std::uint64_t id = 10'000; id > 4; --id) k.schedule_lookup(node_id{id});
    EXPECT_TRUE(k.start_lookups({}, now).empty());
    ASSERT_TRUE(k.is_lookup_due(now));
    const auto questions = k.start_lookups(members, now);
    ASSERT_EQ(questions.size(), peer_keys::lookups_max * peer_keys::members_per_round);
    EXPECT_EQ(questions.front().about, node_id{5});
    for (const auto& q : questions) asked.insert(q.to);
    k.schedule_lookup(n4);
    EXPECT_FALSE(k.is_lookup_due(now + peer_keys::round_ns - 1));
    (void)k.start_lookups(members, now);
  }
  EXPECT_EQ(asked.size(), members.size());
}

TEST(peer_keys, the_file_is_decoded_completely_or_not_at_all) {
  const auto text = with_authority().encode(ours);
  const auto read = peer_keys::decode(text, ours);
  ASSERT_TRUE(read);
  EXPECT_EQ(read->encode(ours), text);
  EXPECT_EQ(read->trust_of(n4, "x"), unknown_peer);
  EXPECT_FALSE(peer_keys::decode(text, cluster_id{8}));
  for (std::size_t cut = 0; cut < text.size(); ++cut)
    EXPECT_FALSE(peer_keys::decode(text.substr(0, cut), ours)) << cut;
}

// ---------------------------------------------------------------- seeded simulation

/// A cluster whose members stop, start, get new disks, join and are removed. A node follows only a
/// leader whose key it accepts, and each restart replays the log from a random index.
class small_cluster {
 public:
  explicit small_cluster(std::uint64_t seed) : random_(seed) {
    log_.resize(1);
    for (int i = 0; i < 3; ++i) admit(node_id{++last_id_}, false);
  }

  void inject_fault() {
    const auto id = random_node();
    auto& h = hosts_.at(id);
    const auto how = random_() % 12;
    if (how == 0) admit(node_id{++last_id_}, random_() % 3 == 0);
    // Readmit a node, either with a new disk or after its removal.
    if (how == 1) admit(node_id{1 + random_() % last_id_}, false);
    if (how == 2 && hosts_.size() > 2 && id != leader_) remove(id);
    if (how == 3 && id != leader_) h.is_on = false;
    if (how == 4) start(h);
    if (how == 5 && h.is_on && !h.witness && h.applied == last()) leader_ = id;
  }

  void run_round() {
    now_ += peer_keys::round_ns;
    for (auto& [id, h] : hosts_) {
      if (!h.is_on) continue;
      for (const auto& [as, key] : all_keys_) try_connect(h, as, key);
      try_connect(h, random_node(), "forged");
      start_lookups(id, h);
      if (h.witness || (id != leader_ && !accepts(h, leader_))) continue;
      h.applied = std::min(last(), h.applied + random_() % 4);
      h.newest = std::max(h.newest, h.applied);
      save_if_changed(h, h.keys.apply_node_list(log_index{h.applied}, log_[h.applied]));
    }
  }

  /// Starts all nodes. A node that can still reach one follower of the leader must come to accept
  /// the leader too.
  void heal() {
    for (auto& [id, h] : hosts_) start(h);
    for (std::size_t i = 0; i < 20 + log_.size(); ++i) run_round();
    for (const auto& [id, h] : hosts_)
      for (const auto& [other, peer] : hosts_) {
        const bool can_help = accepts(h, other) && accepts(peer, id) && accepts(peer, leader_);
        ASSERT_TRUE(!can_help || accepts(h, leader_)) << "node " << id.value() << " is stuck";
      }
  }

 private:
  struct host {
    peer_keys keys;
    std::string file;
    std::uint64_t applied = 0;
    std::uint64_t newest = 0;  // the newest log index that the node has seen
    bool witness = false;
    bool is_on = true;
  };

  [[nodiscard]] std::uint64_t last() const { return log_.size() - 1; }
  node_id random_node() {
    return std::next(hosts_.begin(), static_cast<long>(random_() % hosts_.size()))->first;
  }
  [[nodiscard]] bool accepts(const host& at, node_id id) const {
    return at.keys.trust_of(id, log_.back().at(id).key) == member;
  }
  static void save_if_changed(host& h, const peer_keys::updates& changed) {
    if (changed.any) h.file = h.keys.encode(ours);
  }
  void start(host& h) {
    h.is_on = true;
    h.keys = peer_keys::decode(h.file, ours).value_or(peer_keys{});
    h.applied = random_() % (h.applied + 1);
  }
  void admit(node_id id, bool witness) {
    if (id == leader_ && hosts_.contains(id)) return;
    auto next = log_.back();
    next[id] = {"key " + std::to_string(log_.size())};
    all_keys_.emplace_back(id, next[id].key);
    log_.push_back(next);
    std::erase_if(next, [](const auto& each) { return each.second.removed; });
    auto& h = hosts_[id] = {.keys = peer_keys{}, .file = {}, .newest = last(), .witness = witness};
    save_if_changed(h, h.keys.apply_node_list(log_index{last()}, next));
  }
  void remove(node_id id) {
    log_.push_back(log_.back());
    log_.back().at(id).removed = true;
    hosts_.erase(id);
  }

  /// Simulates a connection attempt. The node may accept a key only if it belonged to a member in a
  /// state at least as new as the node's own.
  void try_connect(host& at, node_id as, const std::string& key) {
    if (at.keys.trust_of(as, key) != member) return at.keys.schedule_lookup(as);
    const auto has_it = [&](const peer_keys::key_records& all) {
      return all.contains(as) && all.at(as).key == key && !all.at(as).removed;
    };
    ASSERT_TRUE(std::any_of(log_.begin() + static_cast<long>(at.newest), log_.end(), has_it))
        << key << " is wrongly accepted for node " << as.value();
  }
  void start_lookups(node_id id, host& h) {
    std::vector<node_id> connected;
    for (const auto& [other, peer] : hosts_)
      if (other != id && peer.is_on && accepts(h, other) && accepts(peer, id))
        connected.push_back(other);
    for (const auto& [to, about] : h.keys.start_lookups(connected, now_))
      if (const auto* known = hosts_.at(to).keys.find(about))
        save_if_changed(h, h.keys.apply_record(about, *known));
  }

  std::mt19937_64 random_;
  std::vector<peer_keys::key_records> log_;  // the state at each index
  std::map<node_id, host> hosts_;            // the members
  std::vector<std::pair<node_id, std::string>> all_keys_;
  node_id leader_{1};
  std::uint64_t last_id_ = 0;
  std::uint64_t now_ = 0;
};

TEST(peer_keys, old_keys_are_never_accepted_again_and_no_connected_node_stays_stuck) {
  for (std::uint64_t seed = 1; seed <= 200 && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    small_cluster c{seed};
    for (int i = 0; i < 60; ++i) {
      c.inject_fault();
      c.run_round();
    }
    c.heal();
  }
}

}  // namespace
}  // namespace blixard::routing
