// Tests which tokens end together with a revoked token, or with a user who leaves.
#include "runtime/state/rules/access/revocation.hpp"

#include <gmock/gmock.h>

#include <map>
#include <string>
#include <vector>

#include "messages/domain/levels.hpp"
#include "runtime/state/tables/permissions_view.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::UnorderedElementsAre;

constexpr std::int64_t lineage_day_ms = 86'400'000;

/// Ada, Eve and the users "ci" and "job" are admins of all tenants, and Sam is the admin of the
/// shop. A token stands for the caller who uses it.
struct lineage : ::testing::Test {
  fixture f;
  int secrets = 100;
  std::map<std::string, std::string> owners;  // by token id
  const std::string root = "root";            // with a node's certificate
  std::uint32_t first_level = token_lineage_level;

  void SetUp() override {
    auto node = fixture::node_of(1);
    node.set_level(limits::level);
    f.register_node(node);
    rise_to(first_level);
    for (const std::string name : {"ada", "eve", "ci", "job"}) grant(name, "*", "ADMIN");
    grant("sam", "shop", "ADMIN");
    grant("bob", "shop", "VIEWER");
    ASSERT_EQ(as(root, "access_set { name: '*' }").message(), "");
  }
  void rise_to(std::uint32_t level) {
    ASSERT_EQ(as(root, "cluster_level { level: " + std::to_string(level) + " }").message(), "");
  }
  void grant(const std::string& name, const std::string& tenant, const std::string& role) {
    const auto fields = "name: '" + name + "' tenant: '" + tenant + "' role: ROLE_" + role;
    ASSERT_EQ(as(root, "access_set { " + fields + " }").message(), "");
  }
  /// `caller` is root, a token id, or the name in a certificate.
  pb::Answer as(const std::string& caller, const std::string& command) {
    const auto who = caller == root ? "node: 1"
                     : owners.contains(caller)
                         ? "name: '" + owners[caller] + "' token: '" + caller + "'"
                         : "name: '" + caller + "'";
    return f.run(from_text<pb::Command>(command + " who { " + who + " }"));
  }
  std::string next_hash() { return std::to_string(++secrets) + std::string(29, 'x'); }
  pb::Answer try_create(const std::string& caller, const std::string& name,
                        const std::string& more = "lasts_seconds: 31536000") {
    const auto hash = next_hash();
    owners[token_id(hash)] = name;
    return as(caller, "token_create { hash: '" + hash + "' name: '" + name + "' " + more + " }");
  }
  template <class... More>
  std::string create(const std::string& caller, const std::string& name, const More&... more) {
    const auto answer = try_create(caller, name, more...);
    EXPECT_EQ(answer.message(), "");
    return answer.tokens().items().empty() ? "" : answer.tokens().items(0).id();
  }
  std::string create_standalone(const std::string& caller, const std::string& name) {
    return create(caller, name, "lasts_seconds: 31536000 is_standalone: true");
  }
  /// Signs an admin in through the provider.
  std::string sign_in() {
    as(root, "sso_set { issuer: 'https://id' client_id: 'b' allows_tokens: true }");
    grant("group:ops", "*", "ADMIN");
    const auto hash = next_hash();
    owners[token_id(hash)] = "sso:ann:01";
    const std::string user = "name: 'sso:ann:01' identity { issuer: 'https://id' groups: 'ops' }";
    EXPECT_EQ(as(root, "session_create { hash: '" + hash + "' " + user + " }").message(), "");
    return token_id(hash);
  }
  pb::Answer revoke(const std::string& name, const std::string& caller = "root") {
    return as(caller, "token_revoke: '" + name + "'");
  }
  pb::Answer offboard(const std::string& name, const std::string& more = "") {
    return as(root, "access_set { name: '" + name + "' forget: true offboards: true " + more + "}");
  }
  static std::vector<std::string> ids(const google::protobuf::RepeatedPtrField<pb::Token>& all) {
    std::vector<std::string> out;
    for (const auto& token : all) out.push_back(token.id());
    return out;
  }
  [[nodiscard]] std::vector<std::string> left() const {
    return ids(f.ask(from_text<pb::Query>("token_list {} who { node: 1 }")).tokens().items());
  }
  /// Lets the short-lived tokens of this user expire, and has them removed.
  void prune(const std::string& name) {
    f.clock_ms += 31 * lineage_day_ms;
    revoke(create(root, name));
  }
};

TEST_F(lineage, revoking_a_token_ends_its_descendants_of_every_kind_and_no_other_token) {
  const auto stolen = create(root, "eve");
  const auto other = create(root, "eve");
  const auto of_other = create(other, "ci");
  const auto child = create(stolen, "ci");
  const std::vector ended{stolen, child, create(stolen, "eve"), create(child, "job"),
                          create(child, "")};
  EXPECT_EQ(ids(revoke(stolen).offboarding().revoked()), ended);
  EXPECT_THAT(left(), ElementsAre(other, of_other));
  revoke("eve");
  EXPECT_THAT(left(), IsEmpty());
}

TEST_F(lineage, a_leaver_loses_what_was_created_with_a_token_or_with_a_certificate) {
  const auto of_ada = create(root, "ada");
  for (const std::string more : {"offboards: true", ""}) {
    grant("eve", "*", "ADMIN");
    create(create(create(of_ada, "eve"), "ci"), "job");
    create(create("eve", "ci"), "");
    ASSERT_EQ(as(root, "access_set { name: 'eve' forget: true " + more + " }").message(), "");
    EXPECT_THAT(left(), ElementsAre(of_ada)) << more;
  }
}

TEST_F(lineage, expiry_ends_no_other_token_and_does_not_break_the_chain) {
  for (const bool offboards : {false, true}) {
    const auto first = create(root, "eve");
    const auto last =
        create(create(create(first, "ci", "lasts_seconds: 9"), "ci", "lasts_seconds: 9"), "job");
    prune("ci");
    ASSERT_THAT(left(), ElementsAre(first, last));
    offboards ? offboard("eve") : revoke(first);
    EXPECT_THAT(left(), IsEmpty()) << offboards;
  }
}

TEST_F(lineage, a_leaver_is_traced_even_if_no_token_that_she_created_is_left) {
  const auto last = create(create("eve", "ci", "lasts_seconds: 9"), "job");
  prune("ci");
  EXPECT_THAT(ids(offboard("eve").offboarding().revoked()), ElementsAre(last));
}

TEST_F(lineage, a_standalone_token_and_its_descendants_stay_and_are_listed) {
  const auto first = create(root, "eve");
  const auto alone = create_standalone(first, "ci");
  const auto child = create(alone, "job");
  const auto own = create_standalone(first, "eve");
  EXPECT_THAT(ids(revoke(first).offboarding().for_others()), ElementsAre(alone, child, own));
  EXPECT_THAT(ids(offboard("eve").offboarding().for_others()), ElementsAre(alone, child));
  EXPECT_THAT(left(), ElementsAre(alone, child)) << "her own tokens always end";
  revoke(alone);
  EXPECT_THAT(left(), IsEmpty());
}

TEST_F(lineage, a_standalone_token_that_has_replaced_another_is_still_listed) {
  const auto first = create_standalone(create(root, "eve"), "ci");
  const auto second = create_standalone(first, "ci");
  revoke(first);
  EXPECT_THAT(ids(offboard("eve").offboarding().for_others()), ElementsAre(second));
  EXPECT_THAT(left(), ElementsAre(second));
}

TEST_F(lineage, the_child_of_an_expired_standalone_token_ends_only_with_its_own_creator) {
  const auto child = create(create("eve", "ci", "lasts_seconds: 9 is_standalone: true"), "job");
  prune("ci");
  offboard("eve");
  EXPECT_THAT(left(), ElementsAre(child));
  offboard("ci");
  EXPECT_THAT(left(), IsEmpty());
}

TEST_F(lineage, a_kept_token_becomes_standalone) {
  const auto of_ada = create(root, "ada");
  const auto of_eve = create(of_ada, "eve");
  const auto kept = create(of_eve, "ci");
  const auto child = create(kept, "job");
  create(of_eve, "job");
  ASSERT_EQ(offboard("eve", "keep: '" + kept + "'").message(), "");
  revoke(of_ada);
  EXPECT_THAT(left(), ElementsAre(kept, child));
  as(child, "token_revoke_except { name: '" + kept + "' keep: '" + child + "' }");
  EXPECT_THAT(left(), ElementsAre(child));
}

TEST_F(lineage, a_wrong_token_to_keep_changes_nothing) {
  const auto of_eve = create(root, "eve");
  const auto unrelated = create(root, "ci");
  EXPECT_EQ(code_of(offboard("eve", "keep: '" + of_eve + "'")), errc::invalid_argument);
  EXPECT_THAT(offboard("eve", "keep: '" + unrelated + "'").message(), HasSubstr(unrelated));
  EXPECT_EQ(code_of(as(root, "token_revoke_except { name: 'eve' keep: 'abcdef' }")),
            errc::not_found);
  EXPECT_THAT(left(), ElementsAre(of_eve, unrelated));
  EXPECT_EQ(try_create(of_eve, "job").message(), "") << "she still has her role";
}

TEST_F(lineage, only_an_admin_of_all_tenants_exempts_a_token) {
  const auto of_sam = create(root, "sam");
  const auto child = create(of_sam, "bob");
  EXPECT_EQ(code_of(try_create(of_sam, "bob", "lasts_seconds: 9 is_standalone: true")),
            errc::permission_denied);
  EXPECT_EQ(code_of(as(of_sam, "token_revoke_except { name: 'sam' keep: '" + child + "' }")),
            errc::permission_denied);
}

TEST_F(lineage, the_answer_counts_the_tokens_that_the_caller_may_not_see) {
  const auto of_eve = create(root, "eve");
  create(of_eve, "ci");
  as(root, "access_set { name: 'eve' }");
  grant("eve", "shop", "VIEWER");
  const auto answer = revoke(of_eve, "sam");
  EXPECT_THAT(ids(answer.offboarding().revoked()), ElementsAre(of_eve));
  EXPECT_THAT(answer.warnings(), ElementsAre(HasSubstr("may not see: 1")));
  EXPECT_THAT(left(), IsEmpty());
}

TEST_F(lineage, tokens_from_single_sign_on_outlast_the_session_but_not_the_user) {
  const auto deploy = create(create(sign_in(), "sso:ann:01"), "ci");
  const auto direct = create(sign_in(), "job");
  f.clock_ms += 2 * lineage_day_ms;
  revoke(sign_in());  // a sign-in removes the expired sessions
  EXPECT_THAT(left(), ElementsAre(::testing::_, deploy, direct));
  offboard("sso:ann:01");
  EXPECT_THAT(left(), IsEmpty());
}

TEST_F(lineage, revoking_a_session_or_the_tokens_of_a_provider_ends_their_descendants) {
  const auto stolen = sign_in();
  create(stolen, "ci");
  revoke(stolen);
  EXPECT_THAT(left(), IsEmpty());
  const auto session = sign_in();
  create(create(session, "sso:ann:01"), "ci");
  as(root, "sso_set { allows_tokens: false }");
  EXPECT_THAT(left(), ElementsAre(session));
}

TEST_F(lineage, a_chain_of_tokens_has_a_limit) {
  auto last = create(root, "ci");
  for (std::size_t i = 0; i < token_ancestors_max; ++i) last = create(last, i % 2 ? "ci" : "job");
  EXPECT_EQ(code_of(try_create(last, "ada")), errc::quota_exceeded);
  create(create_standalone(last, "ada"), "ada");
}

TEST_F(lineage, the_creators_that_a_token_inherits_have_a_limit) {
  auto last = create(root, "ci", "lasts_seconds: 9");
  for (std::size_t i = 0; i < token_ancestors_max; ++i) {
    const auto owner = owners[last];
    grant("user-" + std::to_string(i), "*", "ADMIN");
    last = create(last, "user-" + std::to_string(i), "lasts_seconds: 9");
    prune(owner);  // the state does not check expiry, so the last token still works here
  }
  ASSERT_THAT(left(), ElementsAre(last));
  EXPECT_EQ(code_of(try_create(last, "ada")), errc::quota_exceeded);
}

struct lineage_from_level_5 : lineage {
  lineage_from_level_5() { first_level = 5; }
};

TEST_F(lineage_from_level_5, replays_as_before) {
  const auto first = create(root, "eve");
  const auto child = create_standalone(first, "ci");
  EXPECT_TRUE(revoke(first).has_done());
  const auto listed = offboard("eve", "keep: 'abcdef'").offboarding().for_others();
  ASSERT_THAT(ids(listed), ElementsAre(child));
  EXPECT_EQ(listed[0].parent(), "");
  EXPECT_FALSE(listed[0].is_standalone());
}

TEST_F(lineage_from_level_5, older_tokens_end_with_their_creator_or_are_listed) {
  const auto earlier = create("ci", "ada");
  f.clock_ms += 1000;
  const auto of_ci = create("eve", "ci");
  const auto unknown = create(of_ci, "job");
  const auto next = create(unknown, "sam");
  rise_to(token_lineage_level);
  const auto with_certificate = create("ci", "bob");
  const auto done = offboard("eve").offboarding();
  EXPECT_THAT(ids(done.revoked()), ElementsAre(of_ci));
  EXPECT_THAT(ids(done.for_others()), ElementsAre(unknown, next));
  EXPECT_THAT(left(), UnorderedElementsAre(earlier, unknown, next, with_certificate));
}

}  // namespace
}  // namespace blixard::state::testing
