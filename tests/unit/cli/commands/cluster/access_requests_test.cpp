// Claims about the commands of rights: what they send, and what a person gets to see.
#include <gmock/gmock.h>

#include <nlohmann/json.hpp>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;

/// A node that answers what is asked of it.
struct permissions_requests : ::testing::Test {
  pb::Caller caller;
  pb::AccessItems rows;
  std::uint32_t level = 2;
  int unsupported = 0;                // so many commands are refused as that
  errc refusal = errc::ok;            // and the others as this
  std::vector<pb::Command> commands;  // that it has taken
  std::vector<pb::Query> queries;
  invocation inv;
  std::string note;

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
      if (q.has_cluster_status()) a.mutable_status()->set_level(level);
      if (q.has_vm_show()) a.mutable_vm();
      if (!q.image_show().empty()) a.set_error(static_cast<std::uint32_t>(errc::not_found));
      if (q.has_job_start()) a.set_error(static_cast<std::uint32_t>(errc::permission_denied));
      return a;
    }
    a.set_error(static_cast<std::uint32_t>(unsupported-- > 0 ? errc::unsupported : refusal));
    if (a.error() != 0) return a;
    auto& c = commands.emplace_back();
    EXPECT_TRUE(c.ParseFromArray(r.body.data(), size));
    if (!c.has_token_create()) return a;
    auto& token = *a.mutable_tokens()->add_items();
    token.set_id("id" + std::to_string(commands.size()));
    token.set_name(c.token_create().name());
    token.set_host(c.token_create().host());
    return a;
  }

  command_result run(const std::string& line, const operation_id& op = {}) {
    inv = parse_command(split_words(line).value()).value();
    task t(inv, op, 10'000);
    task_clock now{1000, 0};
    auto s = t.start(now);
    for (std::size_t which = 0; s.what != task::step::kind::finish;) {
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

TEST_F(permissions_requests, a_grant_and_the_three_ways_to_take_one_back) {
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

TEST_F(permissions_requests, what_is_typed_wrongly_is_not_sent) {
  for (const auto* line :
       {"access grant alice admin", "access revoke alice --tenant ''", "access delete a/b",
        "token create '*'", "token create alice --days 0", "token create alice --days 3651",
        "token create alice --days nan", "token revoke blx1aeb7k2m", "node invite --count 101",
        "node invite --count 2 --id 3", "node invite --id 0", "network set lab --tenant a_b",
        "image add a http://h/a --tenant ''"})
    EXPECT_EQ(run(line).failure.code, errc::invalid_argument) << line;
  EXPECT_EQ(run("token create alice", {"me", 1}).failure.code, errc::unsupported);
  EXPECT_TRUE(commands.empty() && queries.empty());
}

TEST_F(permissions_requests, a_new_cluster_gets_a_second_to_learn_of_rights) {
  unsupported = 3;
  EXPECT_TRUE(run("access revoke '*'").ok());
  unsupported = 100;
  EXPECT_EQ(run("token create alice").failure.code, errc::unsupported);
  EXPECT_EQ(unsupported, 89);
}

TEST_F(permissions_requests, the_word_of_a_token_is_printed_alone_and_only_its_hash_is_sent) {
  const auto text = text_of("token create alice --days 0.5");
  const auto word = net::word::parse(text).value();
  EXPECT_EQ(text, word.text() + "\n");
  EXPECT_EQ(word.is, net::word::kind::token);
  EXPECT_EQ(word.authority, caller.authority());
  EXPECT_EQ(word.addresses, (std::vector<endpoint>{{"10.0.0.1", 7001}, {"fd00::2", 7001}}));
  EXPECT_EQ(commands.at(0).token_create().hash(), net::hash_of_secret(word.secret));
  EXPECT_EQ(commands[0].token_create().lasts_seconds(), 12U * 3600);
  EXPECT_EQ(commands[0].SerializeAsString().find(word.secret), std::string::npos);
  EXPECT_THAT(note, HasSubstr("token id1 of alice"));
}

TEST_F(permissions_requests, each_host_gets_a_word_of_its_own) {
  const auto r = run("node invite --count 2");
  const auto made = nlohmann::json::parse(render_json(r, &inv))["result"]["invitations"];
  ASSERT_EQ(made.size(), 2U);
  std::string lines;
  for (std::size_t i = 0; i < 2; ++i) {
    const auto word = net::word::parse(made[i]["word"].get<std::string>()).value();
    EXPECT_EQ(word.is, net::word::kind::invitation);
    EXPECT_EQ(commands.at(i).token_create().hash(), net::hash_of_secret(word.secret));
    EXPECT_EQ(commands[i].token_create().lasts_seconds(), 3600U);
    lines += "sudo blixard join " + word.text() + "\n";
  }
  EXPECT_NE(made[0]["word"], made[1]["word"]);
  EXPECT_EQ(render_text(r, inv), lines);
}

TEST_F(permissions_requests, with_the_users_own_certificates_only_a_removed_node_is_invited) {
  caller.set_own_authority(false);
  EXPECT_THAT(run("node invite").failure.hint, HasSubstr("`node invite --id N`"));
  EXPECT_TRUE(commands.empty());
  EXPECT_THAT(text_of("node invite --id 3"), testing::StartsWith("node 3 may join again"));
}

TEST_F(permissions_requests, the_list_says_what_anybody_has_to_who_can_know_it) {
  rows.add_items()->set_name("bob");
  EXPECT_EQ(text_of("access list"),
            "NAME  ROLES\n"
            "*     admin in all tenants\n"
            "bob   no role\n"
            "* is every name that is not listed; `access revoke '*'` shuts them out\n");
  EXPECT_EQ(text_of("access list --after alice"), "NAME  ROLES\nbob   no role\n");
  caller.mutable_grants(0)->set_tenant("shop");
  EXPECT_EQ(text_of("access list"), "NAME  ROLES\nbob   no role\n");
}

TEST_F(permissions_requests, tenants_of_images_and_networks_wait_for_all_members) {
  const auto* image = "image add a --on-node /a --tenant shop";
  const auto* network = "network set lab --tenant shop --tenant '*'";
  level = 1;
  EXPECT_EQ(run(image).failure.code, errc::unsupported);
  EXPECT_EQ(run(network).failure.code, errc::unsupported);
  EXPECT_TRUE(commands.empty());
  level = 2;
  (void)run(image);
  EXPECT_EQ(queries.back().job_start().image().tenant(), "shop");
  ASSERT_TRUE(run(network).ok());
  EXPECT_THAT(commands.at(0).network_set().network().tenants(), testing::ElementsAre("shop", "*"));
  EXPECT_THAT(commands[0].network_set().fields(),
              testing::ElementsAre(pb::Network::kTenantsFieldNumber));
}

TEST_F(permissions_requests, a_hint_does_not_open_a_network_to_the_tenant_that_was_asked_about) {
  (void)run("vm show web --tenant shop");
  const auto e = make_error(errc::invalid_state, "", "`network set lab --nat on`, `vm stop web`");
  EXPECT_EQ(hint_of(e, &inv), "`network set lab --nat on`, `vm stop web --tenant shop`");
}

TEST_F(permissions_requests, who_may_not_create_a_vm_does_not_compare_what_he_sees_of_it) {
  refusal = errc::permission_denied;
  EXPECT_EQ(run("vm create web --if-missing").failure.code, errc::permission_denied);
}

}  // namespace
}  // namespace blixard::cli
