// Tests the web UI's sessions in the state, and that sessions do not count as tokens.
#include "runtime/state/rules/access/web_sessions.hpp"

#include <gmock/gmock.h>

#include <string>

#include "messages/domain/identities.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/state/rules/access/tokens.hpp"
#include "runtime/state/tables/permissions_view.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state::testing {
namespace {

struct web_sessions : ::testing::Test {
  fixture f;
  const std::string of_ann = hash_number(1);
  const std::string as_ann = who("ann", of_ann);

  void SetUp() override {
    auto node = fixture::node_of(1);
    node.set_level(limits::level);
    f.register_node(node);
    ASSERT_EQ(run("cluster_level { level: " + std::to_string(web_sessions_level) + " }"), errc::ok);
    ASSERT_EQ(run("sso_set { issuer: 'https://id' client_id: 'b' allows_tokens: true }"), errc::ok);
    ASSERT_EQ(run("access_set { name: 'group:ops' tenant: '*' role: ROLE_ADMIN }"), errc::ok);
    ASSERT_EQ(create_token("ann", of_ann), errc::ok);
  }
  /// The token ids of different numbers differ.
  static std::string hash_number(int n) {
    const auto letter = [](int digit) { return static_cast<char>('a' + digit % 26); };
    return std::string{letter(n), letter(n / 26), letter(n / 676)} + std::string(29, 'x');
  }
  static std::string who(const std::string& name, const std::string& hash) {
    return "name: '" + name + "' token: '" + token_id(hash) + "'";
  }
  errc run(const std::string& command, const std::string& caller = "node: 1") {
    return code_of(f.run(from_text<pb::Command>(command + " who { " + caller + " }")));
  }
  errc create_token(const std::string& name, const std::string& hash,
                    const std::string& caller = "node: 1") {
    return run("token_create { lasts_seconds: 9999999 name: '" + name + "' hash: '" + hash + "' }",
               caller);
  }
  errc single_sign_on(const std::string& subject, const std::string& hash) {
    return run("session_create { hash: '" + hash + "' name: 'sso:" + subject +
               "' identity { issuer: 'https://id' groups: 'ops' subject: '" + subject + "' } }");
  }
  errc open(const std::string& hash, const std::string& caller) {
    return run("web_session_open: '" + hash + "'", caller);
  }
  errc end(const std::string& hash, const std::string& caller) {
    return run("web_session_end: '" + hash + "'", caller);
  }
  [[nodiscard]] bool has_token(const std::string& hash) const {
    return f.sm.for_authenticator().token(hash) != nullptr;
  }
  [[nodiscard]] std::int64_t ends_ms(const std::string& hash) const {
    return web_session_ends_ms(*f.sm.for_authenticator().token(of_ann), hash);
  }
};

TEST_F(web_sessions, ending_one_leaves_the_others_and_the_token) {
  ASSERT_EQ(open(hash_number(2), as_ann), errc::ok);
  ASSERT_EQ(open(hash_number(3), as_ann), errc::ok);
  EXPECT_EQ(end(hash_number(2), as_ann), errc::ok);
  EXPECT_EQ(ends_ms(hash_number(2)), 0);
  EXPECT_EQ(ends_ms(hash_number(3)), f.clock_ms + std::int64_t{session_max_seconds} * 1000);
  EXPECT_EQ(end(of_ann, as_ann), errc::not_found) << "a token is not a session";
  const auto listed = f.ask(from_text<pb::Query>("token_list {} who { node: 1 }")).tokens();
  ASSERT_EQ(listed.items_size(), 1);
  EXPECT_EQ(listed.items(0).web_sessions_size(), 0);
}

TEST_F(web_sessions, belong_to_the_token_of_the_caller) {
  ASSERT_EQ(open(hash_number(2), as_ann), errc::ok);
  ASSERT_EQ(create_token("bob", hash_number(3)), errc::ok);
  EXPECT_EQ(end(hash_number(2), who("bob", hash_number(3))), errc::not_found);
  for (const auto& caller :
       {std::string{"node: 1"}, std::string{"name: 'ann'"}, who("bob", of_ann)})
    EXPECT_EQ(open(hash_number(4), caller), errc::permission_denied) << caller;
  EXPECT_EQ(open("short", as_ann), errc::invalid_argument);
}

TEST_F(web_sessions, a_further_sign_in_ends_the_oldest) {
  for (int i = 0; i <= web_sessions_per_token_max; ++i) {
    EXPECT_EQ(ends_ms(hash_number(100)) != 0, i != 0);
    ASSERT_EQ(open(hash_number(100 + i), as_ann), errc::ok);
  }
  EXPECT_EQ(ends_ms(hash_number(100)), 0);
  EXPECT_NE(ends_ms(hash_number(101)), 0);
}

TEST_F(web_sessions, signing_out_of_single_sign_on_ends_no_other_token) {
  const auto session = hash_number(2);
  ASSERT_EQ(single_sign_on("eve", session), errc::ok);
  ASSERT_EQ(create_token("ci", hash_number(3), who("sso:eve", session)), errc::ok);
  EXPECT_EQ(end(session, who("sso:eve", session)), errc::ok);
  EXPECT_FALSE(has_token(session));
  EXPECT_TRUE(has_token(hash_number(3)));
}

TEST_F(web_sessions, a_session_from_single_sign_on_does_not_count_as_a_token_of_its_user) {
  const auto session = hash_number(2);
  ASSERT_EQ(single_sign_on("eve", session), errc::ok);
  for (int i = 0; i <= 100; ++i)
    ASSERT_EQ(create_token("sso:eve", hash_number(100 + i), who("sso:eve", session)),
              i < 100 ? errc::ok : errc::quota_exceeded);
}

TEST_F(web_sessions, single_sign_on_has_a_limit_of_its_own_in_the_cluster) {
  // Each sign-in reads all tokens, so the others are written directly.
  auto& table = std::get<token_table>(const_cast<machine::tables&>(f.sm.contents()).all);
  auto other = from_text<pb::Token>("name: 'sso:other' is_session: true");
  other.set_ends_ms(f.clock_ms + 1000);
  for (std::size_t i = 1; i < tokens_max; ++i) {
    other.set_id(std::to_string(i));
    table.put(other);
  }
  EXPECT_EQ(single_sign_on("last", hash_number(3)), errc::ok);
  EXPECT_EQ(single_sign_on("late", hash_number(4)), errc::quota_exceeded);
  EXPECT_EQ(create_token("bob", hash_number(2)), errc::ok);
}

}  // namespace
}  // namespace blixard::state::testing
