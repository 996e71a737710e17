// Fixtures for the tests of access control.
#pragma once

#include <gtest/gtest.h>

#include <string>

#include "tests/unit/state/helpers.hpp"

namespace blixard::state {

using testing::code_of;
using testing::fixture;
using testing::from_text;

/// Builds a caller identity. "root" is a cluster member, and an empty name is an anonymous caller.
inline pb::Who caller_named(const std::string& name) {
  pb::Who who;
  if (name == "root")
    who.set_node(1);
  else
    who.set_name(name);
  return who;
}

inline const std::string a_file =
    R"(files { hash: "0123456789abcdef0123456789abcdef" disk_bytes: 1 format: "raw" })";
inline const std::string crm_file =
    R"(files { hash: "crm3456789abcdef0123456789abcdef" disk_bytes: 1 format: "raw" })";

inline std::string new_vm(const std::string& more) {
  return "vm_create { spec { name: 'new' tenant: 'shop' " + more + " } }";
}

struct unlocked : ::testing::Test {
  fixture f;

  void SetUp() override {
    auto n = fixture::node_of(1, 64, 64 * testing::GiB);
    n.set_level(limits::level);
    ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
    ASSERT_EQ(code_as("", "cluster_level { level: 2 }"), errc::ok);
  }
  pb::Answer run_as(const pb::Who& who, const std::string& text) {
    auto c = from_text<pb::Command>(text);
    if (who.ByteSizeLong() != 0) *c.mutable_who() = who;
    return f.run(c);
  }
  pb::Answer run_as(const std::string& name, const std::string& text) {
    return run_as(caller_named(name), text);
  }
  errc code_as(const std::string& name, const std::string& text) {
    return code_of(run_as(name, text));
  }
  void run_as_root(const std::string& text) {
    const auto a = run_as("root", text);
    ASSERT_EQ(a.message(), "") << text;
  }
  void grant(const std::string& name, const std::string& role, const std::string& tenant) {
    run_as_root("access_set { name: '" + name + "' tenant: '" + tenant + "' role: ROLE_" + role +
                " }");
  }
  /// Answers a query as a node would: checks the permissions first, then runs the query.
  pb::Answer query_as(const std::string& name, const std::string& text) {
    auto q = from_text<pb::Query>(text);
    *q.mutable_who() = caller_named(name);
    const auto why = f.sm.refusal_of(q);
    if (!why) return f.ask(q);
    pb::Answer a;
    a.set_error(static_cast<std::uint32_t>(why->code));
    a.set_message(why->message);
    a.set_hint(why->hint);
    return a;
  }
  static std::string token_for(const std::string& name, int number, int seconds = 100) {
    return "token_create { hash: '" + hash_of_token(number) + "' name: '" + name +
           "' lasts_seconds: " + std::to_string(seconds) + " }";
  }
  static std::string hash_of_token(int number) {
    std::string out(32, 'x');
    for (std::size_t i = 0; i < 3; ++i, number /= 26) out[i] = static_cast<char>('a' + number % 26);
    return out;
  }
};

/// A cluster with two tenants that each have objects of every kind. The default user "*" has no
/// role.
struct locked : unlocked {
  void SetUp() override {
    unlocked::SetUp();
    run_as_root("access_set { name: '*' }");
    for (const std::string t : {"shop", "crm"}) {
      run_as_root("vm_create { spec { name: '" + t + "-db' tenant: '" + t +
                  "' first_boot { user_data: '#cloud-config' } } decision { node: 1 } }");
      run_as_root("disk_create { name: '" + t + "-data' tenant: '" + t + "' bytes: 1048576 }");
      run_as_root("quota_set { quota { tenant: '" + t + "' vms: 100 } }");
      run_as_root("rule_create { name: '" + t + "-in' to_tenant: '" + t + "' }");
      run_as_root("policy_create { secrets: 's' policy { name: '" + t + "-nightly' tenant: '" + t +
                  "' zone: 'UTC' url: '/t' keep { days: 1 } } }");
    }
    run_as_root("image_add { node: 1 image { name: 'debian' " + a_file + " } }");
    run_as_root("image_add { node: 1 image { name: 'crm-gold' tenant: 'crm' " + crm_file + " } }");
    run_as_root("network_create { name: 'shop-net' subnet: '10.88.0.0/24' tenants: 'shop' }");
    run_as_root("network_create { name: 'crm-net' subnet: '10.89.0.0/24' tenants: 'crm' }");
    for (const std::string role : {"VIEWER", "OPERATOR", "ADMIN"}) {
      grant(user_name(role, "shop"), role, "shop");
      grant(user_name(role, "all"), role, "*");
    }
  }
  static std::string user_name(const std::string& role, const std::string& where) {
    return (role == "VIEWER" ? "viewer-" : role == "OPERATOR" ? "operator-" : "admin-") + where;
  }
};

}  // namespace blixard::state
