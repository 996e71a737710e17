// Tests what ends a user's credentials: `access offboard`, `access delete` and `token revoke USER`.
#include <gmock/gmock.h>

#include <string>
#include <vector>

#include "messages/domain/levels.hpp"
#include "runtime/state/tables/permissions_view.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

/// Ada and Eve are admins of all tenants, and Sam of the shop, in which Bob is an operator. Eve has
/// a token, and has created an invitation and a token for Bob. There are no default roles.
struct leaver : ::testing::Test {
  fixture f;
  std::uint32_t level = offboarding_level;
  int secrets = 100;
  std::string of_eve, invitation, of_bob;

  void SetUp() override {
    auto node = fixture::node_of(1);
    node.set_level(limits::level);
    f.register_node(node);
    f.run(from_text<pb::Command>("cluster_level { level: " + std::to_string(level) + " }"));
    for (const auto* grant :
         {"name: 'ada' tenant: '*' role: ROLE_ADMIN", "name: 'eve' tenant: '*' role: ROLE_ADMIN",
          "name: 'sam' tenant: 'shop' role: ROLE_ADMIN",
          "name: 'bob' tenant: 'shop' role: ROLE_OPERATOR", "name: '*'"})
      ASSERT_EQ(set_access(grant).message(), "");
    of_eve = create_token("ada", "eve");
    invitation = create_token("eve", "");
    of_bob = create_token("eve", "bob");
  }
  pb::Answer run_as(const std::string& name, const std::string& command) {
    return f.run(from_text<pb::Command>(command + " who { name: '" + name + "' }"));
  }
  pb::Answer set_access(const std::string& fields, const std::string& by = "ada") {
    return run_as(by, "access_set { " + fields + " }");
  }
  pb::Answer offboard(const std::string& name, const std::string& by = "ada") {
    return set_access("name: '" + name + "' forget: true offboards: true", by);
  }
  std::string create_token(const std::string& by, const std::string& name) {
    const auto hash = std::to_string(++secrets) + std::string(29, 'x');
    EXPECT_EQ(
        run_as(by, "token_create { hash: '" + hash + "' name: '" + name + "' lasts_seconds: 3600 }")
            .message(),
        "");
    return token_id(hash);
  }
  static std::vector<std::string> ids_of(const google::protobuf::RepeatedPtrField<pb::Token>& all) {
    std::vector<std::string> out;
    for (const auto& token : all) {
      EXPECT_EQ(token.hash(), "");
      out.push_back(token.id());
    }
    return out;
  }
  [[nodiscard]] std::vector<std::string> tokens() const {
    return ids_of(f.ask(from_text<pb::Query>("token_list {} who { node: 1 }")).tokens().items());
  }
  [[nodiscard]] pb::Role role_of_eve() const {
    return f.sm.permissions_of(from_text<pb::Who>("name: 'eve'")).highest_role();
  }
  [[nodiscard]] int offboarding_events() const {
    return f.ask(from_text<pb::Query>("event_list { kinds: 'access.offboard' } who { node: 1 }"))
        .events()
        .items_size();
  }
};

TEST_F(leaver, loses_roles_tokens_and_invitations_and_the_tokens_for_others_are_listed) {
  const auto unrelated = create_token("ada", "");
  const auto done = offboard("eve").offboarding();
  EXPECT_THAT(ids_of(done.revoked()), ElementsAre(of_eve, invitation));
  EXPECT_THAT(ids_of(done.for_others()), ElementsAre(of_bob));
  EXPECT_THAT(tokens(), ElementsAre(of_bob, unrelated));
  EXPECT_EQ(role_of_eve(), pb::ROLE_NONE);
  EXPECT_EQ(offboarding_events(), 1);
  EXPECT_THAT(ids_of(offboard("eve").offboarding().for_others()), ElementsAre(of_bob));
  f.clock_ms += 3'600'000;
  EXPECT_EQ(code_of(offboard("eve")), errc::not_found) << "Bob's token has expired";
}

TEST_F(leaver, does_not_get_the_default_roles) {
  set_access("name: '*' tenant: 'shop' role: ROLE_VIEWER");
  EXPECT_EQ(offboard("eve").message(), "");
  EXPECT_EQ(role_of_eve(), pb::ROLE_NONE);
  EXPECT_THAT(tokens(), ElementsAre(of_bob));
}

TEST_F(leaver, must_be_a_user_and_is_offboarded_only_by_an_admin_of_all_tenants) {
  for (const auto* name : {"", "*", "group:ops", "node 1"})
    EXPECT_EQ(code_of(offboard(name)), errc::invalid_argument) << name;
  EXPECT_EQ(code_of(offboard("eva")), errc::not_found);
  EXPECT_EQ(code_of(offboard("bob", "sam")), errc::permission_denied);
  EXPECT_EQ(code_of(set_access("name: 'bob' tenant: 'shop' forget: true offboards: true", "sam")),
            errc::permission_denied);
  EXPECT_THAT(tokens(), ElementsAre(of_eve, invitation, of_bob));
}

TEST_F(leaver, who_is_deleted_loses_the_credentials_if_no_default_role_remains) {
  EXPECT_THAT(set_access("name: 'eve' forget: true").warnings(),
              ElementsAre(HasSubstr("are revoked: " + of_eve + ", " + invitation)));
  EXPECT_THAT(tokens(), ElementsAre(of_bob));
}

TEST_F(leaver, who_is_deleted_keeps_the_credentials_with_a_warning_if_there_are_default_roles) {
  set_access("name: '*' tenant: 'shop' role: ROLE_VIEWER");
  EXPECT_THAT(set_access("name: 'eve' forget: true").warnings(),
              ElementsAre(AllOf(HasSubstr("stay valid: " + of_eve + ", " + invitation),
                                HasSubstr("`access offboard eve`"))));
  EXPECT_EQ(role_of_eve(), pb::ROLE_VIEWER);
  EXPECT_THAT(tokens(), ElementsAre(of_eve, invitation, of_bob));
}

TEST_F(leaver, has_all_tokens_revoked_by_whoever_could_revoke_each_by_its_id) {
  for (const auto* by : {"bob", "sam"}) {
    const auto refused = run_as(by, "token_revoke: 'eve'");
    EXPECT_EQ(code_of(refused), errc::not_found) << by;
    EXPECT_FALSE(refused.has_done());
  }
  EXPECT_EQ(code_of(run_as("outsider", "token_revoke: 'bob'")), errc::permission_denied);
  EXPECT_EQ(code_of(run_as("ada", "token_revoke: ''")), errc::not_found);
  for (const auto* by : {"bob", "sam", "ada"}) {
    create_token("ada", "bob");
    EXPECT_EQ(run_as(by, "token_revoke: 'bob'").message(), "") << by;
    EXPECT_THAT(tokens(), ElementsAre(of_eve, invitation)) << by;
  }
}

struct leaver_at_level_4 : leaver {
  leaver_at_level_4() { level = 4; }
};

TEST_F(leaver_at_level_4, is_treated_as_by_the_nodes_of_that_level) {
  EXPECT_EQ(code_of(run_as("ada", "token_revoke: 'eve'")), errc::not_found);
  EXPECT_THAT(offboard("bob", "sam").message(), HasSubstr("`access delete`"));
  for (const auto& answer : {set_access("name: 'eve' forget: true"), offboard("bob")}) {
    EXPECT_TRUE(answer.has_done());
    EXPECT_EQ(answer.warnings_size(), 0);
  }
  EXPECT_THAT(tokens(), ElementsAre(of_eve, invitation, of_bob));
  EXPECT_EQ(offboarding_events(), 0);
}

}  // namespace
}  // namespace blixard::state::testing
