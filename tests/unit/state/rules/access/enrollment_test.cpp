// Tests the cluster's built-in certificate authority (CA) and the enrollment of new nodes with join
// tokens.
#include "runtime/state/rules/access/enrollment.hpp"
#include "messages/domain/levels.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "runtime/state/core/level.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;

class enrollment : public ::testing::Test, public testing::fixture {
 protected:
  static constexpr std::int64_t hour_ms = 3'600'000;
  pb::Who inviter = testing::from_text<pb::Who>("node: 1");

  void SetUp() override {
    clock_ms = 1'800'000'000'000;  // 2027-01-15 08:00:00Z
    ASSERT_EQ(enroll(1).message(), "");
    pb::Command raise;
    raise.mutable_cluster_level()->set_level(permissions_level);
    ASSERT_EQ(run(raise).message(), "");
    auto first = authority("first");
    first.mutable_authority_set()->set_node(1);
    first.mutable_authority_set()->set_key(key('1'));
    first.mutable_authority_set()->set_locks(true);
    ASSERT_EQ(run(first).message(), "");
  }

  static std::string key(char c) { return std::string(32, c); }
  [[nodiscard]] std::string recorded_key(std::uint64_t id) const {
    return sm.for_authenticator().recorded_key(node_id{id});
  }
  pb::Answer enroll(std::uint64_t id, const std::string& claimed_key = {}) {
    auto n = node_of(id);
    n.set_level(limits::level);
    n.set_key(claimed_key);
    return register_node(n);
  }
  [[nodiscard]] pb::Command authority(const std::string& label) const {
    pb::Command c;
    auto& next = *c.mutable_authority_set()->mutable_authority();
    next.set_name(next_authority(sm.for_authenticator().authorities));
    next.set_certificate("certificate " + label);
    next.set_key("secret " + label);
    return c;
  }
  /// Creates a join token, or an access token if `name` is given. Returns the token's ID.
  std::string invite(std::uint64_t host = 0, const std::string& name = {}) {
    pb::Command c;
    *c.mutable_who() = inviter;
    c.mutable_token_create()->set_hash(key(++last_hash_));
    c.mutable_token_create()->set_lasts_seconds(3600);
    c.mutable_token_create()->set_host(host);
    c.mutable_token_create()->set_name(name);
    EXPECT_EQ(run(c).message(), "");
    return token_id(key(last_hash_));
  }
  /// Claims a join token, and checks that validating the claim in advance gives the same result as
  /// applying it.
  pb::Answer claim(const std::string& token, char with, std::uint64_t data_of = 0,
                   const std::string& address = "10.0.0.9:7001") {
    pb::Command c;
    auto& wanted = *c.mutable_host_claim();
    wanted.set_token(token);
    wanted.set_key(key(with));
    wanted.set_address(address);
    wanted.set_data_of(data_of);
    const auto predicted = validate_claim(sm.for_authenticator(), wanted, clock_ms);
    auto answer = run(c);
    EXPECT_EQ(predicted ? predicted->message : "", answer.message());
    return answer;
  }
  static std::uint64_t id_of(const pb::Answer& a) {
    return a.tokens().items().empty() ? 0 : a.tokens().items(0).host();
  }
  void change(pb::ConfOp op, std::uint64_t id) {
    pb::ConfChange c;
    auto& one = *c.add_changes();
    one.set_op(op);
    one.set_node(id);
    pb::NodeAddress who;
    who.set_node(id);
    who.set_address(node_of(id).address());
    if (op != pb::CONF_REMOVE) c.set_context(who.SerializeAsString());
    apply_bytes(c.SerializeAsString(), entry_kind::conf);
  }
  /// Adds node 2 as a member with the key '2'. Returns the ID of its join token.
  std::string add_second() {
    auto join_token = invite();
    EXPECT_EQ(id_of(claim(join_token, '2')), 2);
    change(pb::CONF_LEARNER, 2);
    EXPECT_EQ(enroll(2).message(), "");
    return join_token;
  }

 private:
  char last_hash_ = 'a';
};

TEST_F(enrollment, the_first_ca_records_its_nodes_key_and_gives_unknown_users_no_role) {
  EXPECT_EQ(recorded_key(1), key('1'));
  pb::Who unknown_user;
  unknown_user.set_name("mallory");
  EXPECT_EQ(sm.permissions_of(unknown_user).highest_role(), pb::ROLE_NONE);
}

TEST_F(enrollment, repeating_a_claim_with_the_same_key_returns_the_same_id_even_after_expiry) {
  const auto join_token = invite();
  const auto first = claim(join_token, '2');
  EXPECT_EQ(id_of(first), 2);
  EXPECT_EQ(first.tokens().items(0).hash(), "");
  clock_ms += 2 * hour_ms;
  EXPECT_EQ(id_of(claim(join_token, '2')), 2);
  EXPECT_EQ(id_of(claim(invite(), '3')), 3);
}

TEST_F(enrollment, a_second_host_using_a_token_gets_the_time_and_address_of_its_first_use) {
  const auto join_token = invite();
  claim(join_token, '2');
  const auto second = claim(join_token, 'x', 0, "10.0.0.8:7001");
  EXPECT_EQ(code_of(second), errc::conflict);
  EXPECT_EQ(
      second.message(),
      "this join token was used at 2027-01-15 08:00:00Z by the host at 10.0.0.9:7001, as node 2");
  EXPECT_EQ(recorded_key(2), key('2'));
}

TEST_F(enrollment, token_expiry_is_decided_by_the_time_of_the_log_entry) {
  const auto early = invite();
  const auto late = invite();
  clock_ms += hour_ms - 1;
  EXPECT_EQ(id_of(claim(early, '2')), 2);
  clock_ms += 1;
  EXPECT_EQ(claim(late, '3').message(), "this join token expired at 2027-01-15 09:00:00Z");
}

TEST_F(enrollment, an_access_token_or_an_unknown_token_cannot_be_claimed) {
  EXPECT_EQ(code_of(claim(invite(0, "alice"), '2')), errc::unauthenticated);
  EXPECT_EQ(code_of(claim("000000", '2')), errc::unauthenticated);
}

TEST_F(enrollment, a_claim_whose_node_never_joins_expires_after_a_day_and_its_id_is_not_reused) {
  const auto join_token = invite();
  claim(join_token, '2');
  EXPECT_EQ(sm.node(node_id{2}), nullptr);
  EXPECT_TRUE(expired_claims(sm.for_authenticator(), clock_ms + claim_lifetime_ms).empty());
  clock_ms += claim_lifetime_ms + 1;
  EXPECT_EQ(expired_claims(sm.for_authenticator(), clock_ms), std::vector{join_token});
  EXPECT_EQ(code_of(claim(join_token, '2')), errc::conflict);
  pb::Command revoke;
  revoke.mutable_who()->set_node(1);
  revoke.set_token_revoke(join_token);
  EXPECT_EQ(run(revoke).message(), "");
  EXPECT_EQ(recorded_key(2), "");
  EXPECT_EQ(id_of(claim(invite(), '3')), 3);
}

TEST_F(enrollment, a_new_id_is_above_all_node_ids_and_not_reserved_by_a_token) {
  change(pb::CONF_LEARNER, 7);
  change(pb::CONF_REMOVE, 7);
  const auto reserved = invite(8);
  invite(UINT64_MAX);
  EXPECT_EQ(id_of(claim(invite(), 'a')), 9);
  EXPECT_EQ(id_of(claim(reserved, 'b')), 8);
}

TEST_F(enrollment, a_member_keeps_the_key_of_its_claim_whatever_key_it_registers_with) {
  add_second();
  EXPECT_EQ(node(2).key(), key('2'));
  EXPECT_EQ(enroll(2, key('x')).message(), "");
  EXPECT_EQ(node(2).key(), key('2'));
  EXPECT_EQ(enroll(5, key('x')).message(), "");
  EXPECT_EQ(node(5).key(), "");
}

TEST_F(enrollment, a_removed_node_can_rejoin_only_with_a_token_created_after_its_removal) {
  const auto join_token = add_second();
  const auto unused = invite(2);
  change(pb::CONF_REMOVE, 2);
  EXPECT_EQ(recorded_key(2), "");
  EXPECT_EQ(code_of(claim(join_token, '2')), errc::unauthenticated);
  EXPECT_EQ(code_of(claim(unused, '2')), errc::unauthenticated);
  EXPECT_EQ(id_of(claim(invite(2), 'n')), 2);
  EXPECT_EQ(recorded_key(2), key('n'));
  change(pb::CONF_LEARNER, 2);
  EXPECT_EQ(node(2).key(), key('n'));
}

TEST_F(enrollment, a_claim_for_a_member_replaces_its_key_immediately_and_permanently) {
  const auto former = add_second();
  const auto join_token = invite(2);
  clock_ms -= 1000;  // another proposer, whose clock is behind
  EXPECT_EQ(id_of(claim(join_token, 'n', 2, node_of(2).address())), 2);
  EXPECT_EQ(recorded_key(2), key('n'));
  EXPECT_EQ(code_of(claim(former, '2')), errc::unauthenticated);
  change(pb::CONF_UPDATE, 2);
  EXPECT_EQ(recorded_key(2), key('n'));
}

TEST_F(enrollment, reusing_the_data_or_address_of_a_node_requires_a_token_for_its_id) {
  add_second();
  const auto join_token = invite();
  EXPECT_EQ(claim(join_token, 'n', 2).hint(),
            "an admin can create one for it with `node invite --id 2`");
  EXPECT_EQ(claim(join_token, 'n', 0, "127.0.0.1:7002").message(),
            "127.0.0.1:7002 is the address of node 2");
  EXPECT_EQ(id_of(claim(join_token, 'n')), 3);
}

TEST_F(enrollment,
       only_one_of_two_concurrent_ca_rotations_succeeds_and_only_the_newest_ca_has_a_key) {
  const auto other = authority("other");
  EXPECT_EQ(run(authority("next")).message(), "");
  EXPECT_EQ(code_of(run(other)), errc::conflict);
  for (int i = 0; i < 40; ++i) EXPECT_EQ(run(authority(std::to_string(i))).message(), "");
  std::vector<std::string> certificates;
  std::string keys;
  sm.for_authenticator().authorities.for_each([&](const authority_table::item& i) {
    certificates.push_back(i.message->certificate());
    keys += i.message->key();
  });
  EXPECT_EQ(certificates.size(), authorities_max);
  EXPECT_EQ(certificates.front(), "certificate 8");
  EXPECT_EQ(keys, "secret 39");
  EXPECT_EQ(recorded_key(1), key('1'));
}

TEST_F(enrollment, a_backup_omits_the_ca_and_can_be_loaded) {
  const auto snapshot = sm.view().encode({cluster_id{1}, {}});
  const auto backup = sm.view().encode({cluster_id{1}, {}, true});
  EXPECT_NE(snapshot.text().find("secret first"), std::string::npos);
  EXPECT_EQ(backup.text().find("secret first"), std::string::npos);
  machine loaded;
  ASSERT_TRUE(loaded.load({backup.data(), backup.size()}));
  EXPECT_TRUE(loaded.for_authenticator().authorities.empty());
}

TEST_F(enrollment, a_restored_cluster_keeps_its_users_but_no_ca_node_key_or_join_token) {
  add_second();
  invite();
  invite(0, "alice");
  sm.begin_cluster({.former = cluster_id{1}, .member = node_id{1}});
  EXPECT_TRUE(sm.for_authenticator().authorities.empty());
  EXPECT_EQ(sm.for_authenticator().tokens.size(), 1);
  EXPECT_EQ(sm.for_authenticator().names.size(), 1);
  EXPECT_EQ(node(1).key() + node(2).key(), "");
  EXPECT_EQ(sm.digest(), sm.digest_from_scratch());
}

TEST_F(enrollment, a_recovered_cluster_keeps_its_ca_and_the_key_of_the_surviving_node) {
  add_second();
  sm.begin_cluster({.former = cluster_id{1}, .member = node_id{1}, .keeps_directory = true});
  EXPECT_EQ(sm.for_authenticator().authorities.size(), 1);
  EXPECT_EQ(recorded_key(1), key('1'));
  EXPECT_EQ(recorded_key(2), "");
}

TEST_F(enrollment, offboarding_stops_a_host_that_is_still_joining_but_no_member) {
  const auto as_root = [this](const std::string& command) {
    return run(testing::from_text<pb::Command>(command + " who { node: 1 }"));
  };
  ASSERT_EQ(run(testing::from_text<pb::Command>("cluster_level { level: 5 }")).message(), "");
  as_root("access_set { name: 'eve' tenant: '*' role: ROLE_ADMIN }");
  inviter = testing::from_text<pb::Who>("name: 'eve'");
  add_second();
  const auto joining = invite();
  ASSERT_EQ(id_of(claim(joining, '3')), 3);
  const auto done =
      as_root("access_set { name: 'eve' forget: true offboards: true }").offboarding();
  ASSERT_EQ(done.revoked_size(), 1);
  EXPECT_EQ(done.revoked(0).id(), joining);
  EXPECT_EQ(recorded_key(2), key('2'));
  EXPECT_NE(recorded_key(3), key('3'));
}

}  // namespace
}  // namespace blixard::state
