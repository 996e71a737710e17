// Tests sessions from single sign-on, auditors, and the old and new values in events.
#include "runtime/state/rules/access/sso.hpp"

#include <gmock/gmock.h>

#include <string>
#include <vector>

#include "runtime/state/rules/access/tokens.hpp"
#include "runtime/state/rules/cluster/setting_changes.hpp"
#include "runtime/state/tables/permissions_view.hpp"
#include "runtime/state/tables/tables.hpp"
#include "tests/unit/state/live_cluster.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;

struct with_provider : live_cluster {
  int secrets = 0;

  void SetUp() override {
    join_node(1);
    run_ok("sso_set { issuer: 'https://id' client_id: 'blixard' client_secret: 'hunter2' }");
    run_ok("access_set { name: 'group:Shop Team' tenant: 'shop' role: ROLE_OPERATOR }");
    run_ok("access_set { name: 'group:all' tenant: '*' role: ROLE_VIEWER }");
  }
  void run_ok(const std::string& command) { ASSERT_EQ(run_text(command).message(), "") << command; }
  std::string new_hash() { return std::to_string(100 + ++secrets) + std::string(29, 'x'); }
  pb::Answer create_session(const std::string& hash, const std::string& groups) {
    f.clock_ms += 1000;
    return run_text("session_create { hash: '" + hash +
                    "' name: 'sso:ann:01' identity { issuer: 'https://id' subject: '17' groups: " +
                    groups + " } }");
  }
  pb::Who sign_in(const std::string& groups = "['Shop Team', 'all', 'chess']") {
    const auto hash = new_hash();
    EXPECT_EQ(create_session(hash, groups).message(), "");
    pb::Who who;
    who.set_name("sso:ann:01");
    who.set_token(token_id(hash));
    return who;
  }
  errc code_for(const pb::Who& who, const std::string& command) {
    auto c = from_text<pb::Command>(command);
    *c.mutable_who() = who;
    return code_of(f.run(c));
  }
  [[nodiscard]] pb::Answer ask_as(const pb::Who& who, const std::string& query) const {
    auto q = from_text<pb::Query>(query);
    *q.mutable_who() = who;
    return f.ask(q);
  }
  [[nodiscard]] pb::Role role_of(const pb::Who& who, const std::string& tenant) const {
    return f.sm.contents().permissions_of(who).in(tenant);
  }
  /// Runs a command, and returns the changes in its event.
  std::vector<std::string> changes_of(const std::string& command) {
    const auto before = f.sm.applied_index().value();
    run_ok(command);
    std::vector<std::string> out;
    const auto all = ask_as({}, "event_list { after: " + std::to_string(before) + " }");
    for (const auto& event : all.events().items())
      for (const auto& c : event.changes())
        out.push_back(c.setting() + (c.is_secret() ? "" : ": " + c.before() + " > " + c.after()));
    return out;
  }
};

TEST_F(with_provider, a_session_has_the_current_roles_of_its_groups_and_never_the_default_ones) {
  const auto ann = sign_in();
  EXPECT_EQ(role_of(ann, "shop"), pb::ROLE_OPERATOR);
  EXPECT_EQ(role_of(ann, "crm"), pb::ROLE_VIEWER);
  run_ok("access_set { name: 'group:Shop Team' forget: true }");
  run_ok("access_set { name: 'group:all' forget: true }");
  EXPECT_EQ(role_of(ann, "shop"), pb::ROLE_NONE);
  EXPECT_EQ(role_of(from_text<pb::Who>("name: 'bob'"), "shop"), pb::ROLE_ADMIN);
}

TEST_F(with_provider, a_secret_is_removed_only_at_the_revision_that_was_read) {
  const auto shown = [this] { return f.ask(from_text<pb::Query>("sso_show {}")).sso(); };
  const auto removal = "sso_set { cleared: 4 } if_revision: ";
  const auto read = std::to_string(shown().revision());
  run_ok("sso_set { groups_claim: 'roles' }");
  EXPECT_TRUE(run_text(removal + read).has_other_revision());
  EXPECT_TRUE(shown().has_client_secret());
  run_ok(removal + std::to_string(shown().revision()));
  EXPECT_FALSE(shown().has_client_secret());
  run_ok("sso_set { client_secret: 'new' }");
  EXPECT_TRUE(shown().has_client_secret());
}

TEST_F(with_provider, all_sessions_of_a_user_end_with_one_command) {
  for (const auto* command : {"access_set { name: 'sso:ann:01' forget: true offboards: true }",
                              "token_revoke: 'sso:ann:01'"}) {
    const std::vector sessions{sign_in(), sign_in()};
    run_ok(command);
    for (const auto& ann : sessions) EXPECT_EQ(role_of(ann, "shop"), pb::ROLE_NONE) << command;
  }
}

TEST_F(with_provider, a_certificate_or_local_token_cannot_pose_as_a_user_or_group_of_the_provider) {
  sign_in();
  for (const std::string name : {"sso:ann:01", "group:all"}) {
    EXPECT_EQ(role_of(from_text<pb::Who>("name: '" + name + "'"), "shop"), pb::ROLE_NONE);
    EXPECT_EQ(code_of(run_text("token_create { lasts_seconds: 9 hash: '" + new_hash() +
                               "' name: '" + name + "' }")),
              errc::invalid_argument);
  }
}

TEST_F(with_provider, a_user_without_a_role_gets_no_session_but_an_event) {
  EXPECT_EQ(create_session(new_hash(), "'chess'").message(),
            "none of your groups has a role: 'chess'");
  EXPECT_EQ(ask_as({}, "token_list {}").tokens().items_size(), 0);
  EXPECT_EQ(ask_as({}, "event_list { kinds: 'sso' failed: true }").events().items_size(), 1);
}

TEST_F(with_provider, a_session_ends_when_it_is_revoked_or_the_provider_changes) {
  const auto revoked = sign_in();
  const auto kept = sign_in();
  run_ok("token_revoke: '" + revoked.token() + "'");
  run_ok("sso_set { session_seconds: 60 }");
  EXPECT_EQ(role_of(revoked, "shop"), pb::ROLE_NONE);
  EXPECT_EQ(role_of(kept, "shop"), pb::ROLE_OPERATOR);
  const auto other = run_text("sso_set { issuer: 'https://other' client_id: 'blixard' }");
  EXPECT_FALSE(other.sso().has_client_secret()) << "the secret is not sent to another provider";
  EXPECT_EQ(role_of(kept, "shop"), pb::ROLE_NONE);
  EXPECT_EQ(code_of(create_session(new_hash(), "'all'")), errc::conflict);
}

TEST_F(with_provider, the_command_line_can_have_another_client) {
  if (testing::tested_level() < cli_client_level) GTEST_SKIP() << "requires a higher feature level";
  const std::string other = "sso_set { cli_client_id: 'tv' cli_client_secret: 'hunter3' }";
  EXPECT_THAT(changes_of(other), ::testing::Each(Not(HasSubstr("hunter3"))));
  const auto shown = run_text("sso_set { scope: 'openid' }").sso();
  EXPECT_EQ(shown.cli_client_id(), "tv");
  EXPECT_EQ(shown.cli_client_secret(), "");
  EXPECT_TRUE(shown.has_cli_client_secret());
  EXPECT_FALSE(run_text("sso_set { cli_client_id: 'public' }").sso().has_cli_client_secret());
  EXPECT_EQ(run_text("sso_set { cli_client_id: 'blixard' }").sso().cli_client_id(), "");
}

TEST_F(with_provider, a_further_sign_in_ends_the_oldest_session) {
  const auto first = sign_in();
  for (std::size_t i = 1; i < sessions_per_user_max; ++i) sign_in();
  EXPECT_EQ(role_of(first, "shop"), pb::ROLE_OPERATOR);
  sign_in();
  EXPECT_EQ(role_of(first, "shop"), pb::ROLE_NONE);
}

TEST_F(with_provider, a_session_creates_tokens_only_if_that_is_allowed) {
  run_ok("access_set { name: 'group:root' tenant: '*' role: ROLE_ADMIN }");
  const auto create = [this](const pb::Who& who, const std::string& name) {
    return code_for(who, "token_create { lasts_seconds: 999999 hash: '" + new_hash() + "' name: '" +
                             name + "' }");
  };
  const auto admin = sign_in("'root'");
  const auto ann = sign_in();
  EXPECT_EQ(create(admin, "ci"), errc::permission_denied);
  EXPECT_EQ(create(ann, ann.name()), errc::permission_denied);
  run_ok("sso_set { allows_tokens: true }");
  EXPECT_EQ(create(admin, "ci"), errc::ok);
  EXPECT_EQ(create(ann, "ci"), errc::permission_denied);
  EXPECT_EQ(create(ann, ann.name()), errc::ok);
  const auto before = ask_as({}, "token_list {}").tokens().items_size();
  run_ok("sso_set { allows_tokens: false }");
  EXPECT_EQ(ask_as({}, "token_list {}").tokens().items_size(), before - 1);
  EXPECT_EQ(create(admin, ""), errc::permission_denied) << "a join token";
}

TEST_F(with_provider, a_user_who_is_renamed_at_the_provider_stays_the_same_user) {
  const auto ann = sign_in();
  run_ok("session_create { hash: '" + new_hash() + "' name: 'sso:anne:01' " +
         "identity { issuer: 'https://id' subject: '17' groups: 'all' } }");
  EXPECT_EQ(ask_as(ann, "token_list {}").tokens().items_size(), 2);
}

TEST_F(with_provider, an_auditor_reads_addresses_grants_and_tokens_and_changes_nothing) {
  run_ok("access_set { name: 'eve' tenant: '*' role: ROLE_VIEWER audits: true }");
  run_ok("access_set { name: 'vic' tenant: '*' role: ROLE_VIEWER }");
  run_ok("who { name: 'bob' from: '192.0.2.9' } vm_create { spec { name: 'web' } }");
  sign_in();
  const auto auditor = from_text<pb::Who>("name: 'eve'");
  const auto viewer = from_text<pb::Who>("name: 'vic'");
  for (const auto& [query, text] : {std::pair{"event_list {}", "192.0.2.9"},
                                    {"access_list {}", "Shop Team"},
                                    {"token_list {}", "sso:ann"}}) {
    EXPECT_THAT(ask_as(auditor, query).DebugString(), HasSubstr(text));
    EXPECT_THAT(ask_as(viewer, query).DebugString(), Not(HasSubstr(text)));
  }
  EXPECT_EQ(code_for(auditor, "vm_action { name: 'web' action: VM_STOP }"),
            errc::permission_denied);
  EXPECT_EQ(code_for(auditor, "access_set { name: 'vic' }"), errc::permission_denied);
}

TEST_F(with_provider, events_have_the_old_and_new_values) {
  run_ok("vm_create { spec { name: 'web' } }");
  EXPECT_THAT(changes_of("vm_set { name: 'web' spec { vcpus: 2 labels { key: 'a' value: 'b' } } }"),
              ::testing::UnorderedElementsAre("vcpus: 1 > 2", "labels:  > a=b"));
  EXPECT_THAT(changes_of("cluster_set { moves_at_once: 5 }"), ElementsAre("moves_at_once: 2 > 5"));
  EXPECT_THAT(changes_of("quota_set { quota { tenant: 'shop' vms: 3 } }"),
              ElementsAre(HasSubstr("> 3")));
  EXPECT_THAT(changes_of("access_set { name: 'group:all' tenant: '*' role: ROLE_ADMIN }"),
              ElementsAre("role: viewer > admin"));
  run_ok("service_create { name: 'www' selector { key: 'a' } ports { host: 8080 guest: 80 } }");
  EXPECT_THAT(changes_of("service_set { name: 'www' ports { host: 8080 guest: 81 } }"),
              ElementsAre("ports: host=8080 guest=80 > host=8080 guest=81"));
}

TEST_F(with_provider, events_have_no_secrets_and_no_long_values) {
  run_ok("vm_create { spec { name: 'job' backend: BACKEND_PROCESS process { argv: 'a' } } }");
  EXPECT_THAT(changes_of("sso_set { client_secret: 'hunter3' }"), ElementsAre("client_secret"));
  EXPECT_THAT(
      changes_of("vm_set { name: 'job' spec { process { env { key: 'K' value: 'hunter4' } } } }"),
      ElementsAre("process.env"));
  const auto changes = changes_of("sso_set { scope: '" + std::string(5000, 's') + "' }");
  EXPECT_LT(changes.at(0).size(), 2 * changed_value_max_bytes);
  for (const auto* query : {"event_list {}", "sso_show {}"})
    EXPECT_THAT(ask_as({}, query).DebugString(), Not(HasSubstr("hunter")));
}

TEST_F(with_provider, the_saved_state_is_for_admins_of_all_tenants_and_not_even_for_auditors) {
  const auto may_read = [this](const std::string& grant) {
    run_ok("access_set { name: 'bob' " + grant + " }");
    return !f.sm.refusal_of(from_text<pb::Query>("saved_state {} who { name: 'bob' }"));
  };
  EXPECT_FALSE(may_read(""));
  EXPECT_FALSE(may_read("tenant: 'shop' role: ROLE_ADMIN"));
  EXPECT_FALSE(may_read("tenant: '*' role: ROLE_VIEWER audits: true"));
  EXPECT_FALSE(may_read("tenant: '*' role: ROLE_OPERATOR"));
  EXPECT_TRUE(may_read("tenant: '*' role: ROLE_ADMIN"));
}

}  // namespace
}  // namespace blixard::state::testing
