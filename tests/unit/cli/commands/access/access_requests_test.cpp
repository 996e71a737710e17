// Tests the access control commands: the requests that they send and the output that they print.
#include <gmock/gmock.h>

#include <nlohmann/json.hpp>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;

/// A fake node that records requests and answers them.
struct permissions_requests : ::testing::Test {
  pb::Caller caller;
  pb::AccessItems rows;
  pb::Offboarding offboarding;
  errc refusal = errc::ok;            // error code for all commands
  std::vector<pb::Command> commands;  // the commands that were accepted
  std::vector<pb::Query> queries;
  invocation inv;
  std::string note;
  std::string question;  // the last one
  bool agrees = true;

  permissions_requests() {
    caller.set_authority(std::string(16, 'a'));
    caller.set_own_authority(true);
    caller.add_addresses("10.0.0.1:7001");
    caller.add_addresses("[fd00::2]:7001");
    caller.add_grants()->set_tenant("*");
    caller.mutable_grants(0)->set_role(pb::ROLE_ADMIN);
  }

  pb::Answer answer(const request& r) {
    pb::Answer a;
    const auto size = static_cast<int>(r.body.size());
    if (r.kind == frame_kind::query || r.kind == frame_kind::local) {
      auto& q = queries.emplace_back();
      EXPECT_TRUE(q.ParseFromArray(r.body.data(), size));
      if (q.has_whoami()) *a.mutable_caller() = caller;
      if (q.has_access_list()) *a.mutable_access() = rows;
      if (q.has_trial()) *a.mutable_offboarding() = offboarding;
      if (q.has_cluster_status()) a.mutable_status()->set_level(limits::level);
      if (q.has_vm_show()) a.mutable_vm();
      if (!q.image_show().empty()) a.set_error(static_cast<std::uint32_t>(errc::not_found));
      if (q.has_job_start()) a.set_error(static_cast<std::uint32_t>(errc::permission_denied));
      return a;
    }
    a.set_error(static_cast<std::uint32_t>(refusal));
    if (a.error() != 0) return a;
    auto& c = commands.emplace_back();
    EXPECT_TRUE(c.ParseFromArray(r.body.data(), size));
    if (c.access_set().offboards()) *a.mutable_offboarding() = offboarding;
    if (!c.has_token_create()) return a;
    auto& token = *a.mutable_tokens()->add_items();
    token.set_id("id" + std::to_string(commands.size()));
    token.set_name(c.token_create().name());
    token.set_host(c.token_create().host());
    return a;
  }

  command_result run(const std::string& line, const operation_id& op = {}) {
    const auto parsed = parse_command(split_words(line).value());
    if (!parsed) return result_of(parsed.error());
    inv = *parsed;
    task t(inv, op, 10'000);
    task_clock now{1000, 0};
    auto s = t.start(now);
    for (std::size_t which = 0; s.what != task::step::kind::finish;) {
      if (s.what == task::step::kind::ask) {
        question = s.question;
        s = t.on_confirmation(agrees, now);
        continue;
      }
      now.mono_ms += s.wait_ms;
      const auto bytes = s.send.empty() ? "" : answer(s.send[0]).SerializeAsString();
      s = s.send.empty() ? t.on_timer(now)
                         : t.on_reply(std::as_bytes(std::span(bytes)), now, which++);
    }
    note = s.note;
    return std::move(*s.result);
  }
  std::string text_of(const std::string& line) { return render_text(run(line), inv); }
};

TEST_F(permissions_requests, sends_a_grant_and_the_three_kinds_of_revocation) {
  const auto sent = [&](const std::string& line) {
    EXPECT_TRUE(run(line).ok()) << line;
    return commands.back().access_set().ShortDebugString();
  };
  EXPECT_EQ(sent("access grant Alice operator --tenant '*'"),
            R"(name: "alice" tenant: "*" role: ROLE_OPERATOR)");
  EXPECT_EQ(sent("access revoke alice --tenant shop"), R"(name: "alice" tenant: "shop")");
  EXPECT_EQ(sent("access revoke '*'"), R"(name: "*")");
  EXPECT_EQ(sent("access delete alice"), R"(name: "alice" forget: true)");
}

TEST_F(permissions_requests, offboarding_and_revocation_can_name_a_whole_user) {
  for (const std::string name : {"eve", "sso:Eve@example.com:01"}) {
    ASSERT_TRUE(run("access offboard " + name).ok());
    EXPECT_EQ(commands.back().access_set().ShortDebugString(),
              "name: \"" + name + "\" forget: true offboards: true");
    ASSERT_TRUE(run("token revoke " + name).ok());
    EXPECT_EQ(commands.back().token_revoke(), name);
  }
}

TEST_F(permissions_requests, a_revocation_first_shows_what_will_end_unless_yes_is_given) {
  auto& child = *offboarding.add_revoked();
  child.set_id("aaaaaa");
  child.set_name("ci");
  agrees = false;
  for (const std::string line : {"access offboard eve", "token revoke eve"}) {
    commands.clear();
    EXPECT_EQ(run(line).failure.code, errc::cancelled);
    EXPECT_THAT(question, ::testing::ContainsRegex("will be revoked.*aaaaaa +ci .* eve`\\?$"));
    EXPECT_TRUE(commands.empty());
    EXPECT_TRUE(run(line + " --keep ab --keep cd --yes").ok());
    EXPECT_THAT(commands.at(0).ShortDebugString(), HasSubstr(R"(keep: "ab" keep: "cd")"));
  }
}

TEST_F(permissions_requests, offboarding_says_what_has_ended_and_what_is_left) {
  offboarding.set_name("eve");
  offboarding.add_revoked()->set_id("aaaaaa");
  EXPECT_EQ(text_of("access offboard eve"),
            "eve: has no access any more\nrevoked invitation aaaaaa\n");
  auto& kept = *offboarding.add_for_others();
  kept.set_id("bbbbbb");
  kept.set_name("ci");
  EXPECT_THAT(text_of("access offboard eve"),
              ::testing::ContainsRegex("may have kept.*bbbbbb +ci "));
  EXPECT_THAT(text_of("access offboard eve"), ::testing::Not(HasSubstr("1970")));
  offboarding.set_name("sso:eve:01");
  EXPECT_THAT(text_of("access offboard sso:eve:01"),
              HasSubstr("disable the account at the provider"));
}

TEST_F(permissions_requests, invalid_input_is_not_sent) {
  for (const auto* line :
       {"access grant alice admin", "access revoke alice --tenant ''", "access delete a/b",
        "access offboard '*'", "access offboard group:ops", "token revoke BLX1AEB7K2M",
        "token create '*'", "token create alice --days 0", "token create alice --days 3651",
        "token create alice --days nan", "token revoke blx1aeb7k2m",
        "token revoke ab --keep blx1aeb7k2m", "node invite --count 101",
        "node invite --count 2 --id 3", "node invite --id 0", "network set lab --tenant a_b",
        "image add a http://h/a --tenant ''"})
    EXPECT_EQ(run(line).failure.code, errc::invalid_argument) << line;
  EXPECT_EQ(run("token create alice", {"me", 1}).failure.code, errc::unsupported);
  EXPECT_TRUE(commands.empty() && queries.empty());
}

TEST_F(permissions_requests, prints_only_the_token_and_sends_only_its_hash) {
  const auto text = text_of("token create alice --days 0.5");
  const auto token = net::token::parse(text).value();
  EXPECT_EQ(text, token.text() + "\n");
  EXPECT_EQ(token.is, net::token::kind::token);
  EXPECT_EQ(token.authority, caller.authority());
  EXPECT_EQ(token.addresses, (std::vector<endpoint>{{"10.0.0.1", 7001}, {"fd00::2", 7001}}));
  EXPECT_EQ(commands.at(0).token_create().hash(), net::hash_of_secret(token.secret));
  EXPECT_EQ(commands[0].token_create().lasts_seconds(), 12U * 3600);
  EXPECT_EQ(commands[0].SerializeAsString().find(token.secret), std::string::npos);
  EXPECT_THAT(note, HasSubstr("token id1 for alice"));
}

TEST_F(permissions_requests, each_node_gets_a_separate_join_token) {
  const auto r = run("node invite --count 2");
  const auto made = nlohmann::json::parse(render_json(r, &inv))["result"]["invitations"];
  ASSERT_EQ(made.size(), 2U);
  std::string lines;
  for (std::size_t i = 0; i < 2; ++i) {
    const auto token = net::token::parse(made[i]["token"].get<std::string>()).value();
    EXPECT_EQ(token.is, net::token::kind::invitation);
    EXPECT_EQ(commands.at(i).token_create().hash(), net::hash_of_secret(token.secret));
    EXPECT_EQ(commands[i].token_create().lasts_seconds(), 3600U);
    lines += "sudo blixard join " + token.text() + "\n";
  }
  EXPECT_NE(made[0]["token"], made[1]["token"]);
  EXPECT_EQ(render_text(r, inv), lines);
}

TEST_F(permissions_requests, with_user_provided_certificates_only_a_removed_node_is_invited) {
  caller.set_own_authority(false);
  EXPECT_THAT(run("node invite").failure.hint, HasSubstr("`node invite --id N`"));
  EXPECT_TRUE(commands.empty());
  EXPECT_THAT(text_of("node invite --id 3"), testing::StartsWith("node 3 may join again"));
}

TEST_F(permissions_requests, list_shows_the_default_role_only_to_callers_who_can_see_it) {
  rows.add_items()->set_name("bob");
  EXPECT_EQ(text_of("access list"),
            "NAME  ROLES\n"
            "*     admin in all tenants\n"
            "bob   no role\n"
            "* stands for all users who are not listed; `access revoke '*'` denies them access\n");
  EXPECT_EQ(text_of("access list --after alice"), "NAME  ROLES\nbob   no role\n");
  caller.mutable_grants(0)->set_tenant("shop");
  EXPECT_EQ(text_of("access list"), "NAME  ROLES\nbob   no role\n");
}

TEST_F(permissions_requests, images_and_networks_can_have_tenants) {
  const auto* image = "image add a --on-node /a --tenant shop";
  const auto* network = "network set lab --tenant shop --tenant '*'";
  (void)run(image);
  EXPECT_EQ(queries.back().job_start().image().tenant(), "shop");
  ASSERT_TRUE(run(network).ok());
  EXPECT_THAT(commands.at(0).network_set().network().tenants(), testing::ElementsAre("shop", "*"));
  EXPECT_THAT(commands[0].network_set().fields(),
              testing::ElementsAre(pb::Network::kTenantsFieldNumber));
}

TEST_F(permissions_requests, a_hint_does_not_add_the_tenant_flag_to_network_set) {
  (void)run("vm show web --tenant shop");
  const auto e = make_error(errc::invalid_state, "", "`network set lab --nat on`, `vm stop web`");
  EXPECT_EQ(hint_of(e, &inv), "`network set lab --nat on`, `vm stop web --tenant shop`");
}

TEST_F(permissions_requests, if_missing_does_not_compare_specs_after_permission_is_denied) {
  refusal = errc::permission_denied;
  EXPECT_EQ(run("vm create web --if-missing").failure.code, errc::permission_denied);
}

}  // namespace
}  // namespace blixard::cli
