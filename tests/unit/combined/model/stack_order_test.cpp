// Tests the order in which `apply` works, what it does after a failure, and who owns a stack.
#include <gmock/gmock.h>

#include "messages/domain/labels.hpp"
#include "tests/unit/combined/model/applied_stacks.hpp"

namespace blixard::model {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::Not;

struct stack_order : ::testing::Test {
  /// Applies both stacks, and expects that nothing is left to do.
  void expect_change(const std::string& from, const std::string& to,
                     const std::string& flags = {}) {
    SCOPED_TRACE(to);
    applied_stacks fresh;
    ASSERT_THAT(fresh.stack("apply", "{stack: s, " + from + "}"), Not(HasSubstr("error")));
    EXPECT_THAT(fresh.stack("apply --prune " + flags, "{stack: s, " + to + "}"),
                Not(HasSubstr("error")));
    EXPECT_THAT(fresh.stack("diff --prune", "{stack: s, " + to + "}"), HasSubstr("no changes"));
  }
  std::string apply(const std::string& content) {
    return c.stack("apply --prune", "{stack: s, " + content + "}");
  }
  bool has_vm(const std::string& name) {
    return c.f.sm.contents().vms_and_nodes.vm("default", name) != nullptr;
  }
  std::string exported() { return c.stack("export"); }
  applied_stacks c;
};

TEST_F(stack_order, what_one_object_gives_up_another_can_take) {
  const std::string off = "state: stopped";
  expect_change("vms: {a: {}, b: {publish: ['80:80']}}", "vms: {a: {publish: ['80:80']}, b: {}}");
  expect_change("vms: {a: {publish: ['81:80']}, b: {publish: ['80:80']}}",
                "vms: {a: {publish: ['80:80']}, b: {publish: ['81:80']}}");
  expect_change("vms: {old: {publish: ['80:80']}}", "vms: {new: {publish: ['80:80']}}");
  expect_change("vms: {a: {}}, services: {s: {select: a=b, publish: ['80:80']}}",
                "vms: {a: {publish: ['80:80']}}, services: {s: {select: a=b, publish: ['81:80']}}");
  expect_change("quotas: {default: {memory: 4G}}, vms: {a: {memory: 1G, " + off +
                    "}, b: {memory: 2G, " + off + "}}",
                "quotas: {default: {memory: 4G}}, vms: {a: {memory: 2G, " + off +
                    "}, b: {memory: 1G, " + off + "}}");
  expect_change("vms: {a: {ip: 10.77.0.20}, b: {ip: 10.77.0.21}}",
                "vms: {a: {ip: 10.77.0.21}, b: {ip: 10.77.0.22}}", "--restart");
  expect_change("networks: {old: {subnet: 10.60.0.0/24}}, vms: {a: {network: old, ip: 10.60.0.9}}",
                "networks: {new: {subnet: 10.60.0.0/24}}, vms: {a: {network: new, ip: 10.60.0.9}}",
                "--restart");
}

TEST_F(stack_order, making_room_for_a_port_does_not_delete_a_vm_whose_replacement_fails) {
  apply("vms: {db1: {}, x: {publish: ['80:80']}, y: {}}");
  c.failing = {"db2"};
  EXPECT_THAT(apply("vms: {db2: {}, y: {publish: ['80:80']}, x: {}}"), HasSubstr("error"));
  EXPECT_TRUE(has_vm("db1"));
  EXPECT_THAT(c.stack("diff --prune", "{stack: s, vms: {x: {}, z: {publish: ['80:80']}}}"),
              HasSubstr("deleted first, to make room: vm y"));
}

TEST_F(stack_order, a_new_vm_that_fits_nowhere_holds_up_no_revocation) {
  apply("vms: {a: {}}, rules: {remote: {from_address: any, port: 22}}");
  EXPECT_THAT(apply("vms: {a: {}, big: {memory: 1000G}}"), HasSubstr("error"));
  EXPECT_THAT(exported(), Not(HasSubstr("remote")));
}

const std::string quota_for_one = "quotas: {default: {vms: 2}}, ";  // beside the VM "word"

TEST_F(stack_order, a_vm_that_was_deleted_to_make_room_can_be_undeleted_with_its_data) {
  apply(quota_for_one + "vms: {old: {disk: 1G}}");
  const auto disk = c.f.vm("old").disks(0).id();
  EXPECT_THAT(apply(quota_for_one + "vms: {new: {}, more: {}}"), HasSubstr("nothing was changed"));
  EXPECT_THAT(c.stack("diff --prune", "{stack: s, " + quota_for_one + "vms: {new: {}}}"),
              HasSubstr("deleted first, to make room: vm old"));
  c.failing = {"new"};
  EXPECT_THAT(apply(quota_for_one + "vms: {new: {}}"), HasSubstr("failed: vm new"));
  c.type("vm delete new");
  c.settle();
  ASSERT_EQ(c.type("vm undelete old").message(), "");
  EXPECT_EQ(c.f.vm("old").disks(0).id(), disk);
}

TEST_F(stack_order, a_vm_that_the_trash_cannot_keep_is_not_deleted_before_its_replacement) {
  apply(quota_for_one + "vms: {old: {disk: 1G}}");
  c.type("cluster set --keep-deleted 0");
  const std::string line = "apply --prune --delete-data";
  EXPECT_THAT(
      c.stack(line, "{stack: s, " + quota_for_one + "vms: {new: {}}}"),
      AllOf(HasSubstr("before vm new; nothing was changed"), HasSubstr("`vm delete old --now`")));
  EXPECT_TRUE(has_vm("old"));
  EXPECT_THAT(c.stack(line, "{stack: s, quotas: {default: {vms: 3}}, vms: {new: {}}}"),
              HasSubstr("1 deleted"));
}

TEST_F(stack_order, a_disk_is_never_deleted_to_make_room) {
  const std::string line = "apply --prune --delete-data";
  const std::string limits = "{stack: s, quotas: {default: {vms: 2, disk: 3G}}, ";
  c.stack(line, limits + "vms: {old: {}}, disks: {data: {size: 2G}}}");
  EXPECT_THAT(c.stack(line, limits + "vms: {old: {}}, disks: {next: {size: 2G}}}"),
              AllOf(HasSubstr("nothing was changed"), HasSubstr("disk data cannot be undeleted")));
  c.refuses = [](const pb::Command& command) { return command.has_disk_create(); };
  EXPECT_THAT(c.stack(line, limits + "vms: {new: {}}, disks: {next: {size: 1G}}}"),
              AllOf(HasSubstr("delete vm old"), HasSubstr("because of that: delete disk data")));
  EXPECT_NE(c.f.sm.disk("default/data"), nullptr);
}

TEST_F(stack_order, a_revocation_does_not_delete_a_vm_whose_replacement_is_known_to_fail) {
  const std::string rule = ", rules: {remote: {from_address: any, port: 22}}";
  const std::string first = "vms: {a: {disk: 2G}}, disks: {d: {size: 1G, vm: a}}";
  apply(first);
  const auto id = c.f.vm("a").id();
  for (const std::string next : {"vms: {a: {disk: 1G, memory: 1000G}}, disks: {d: {size: 1G}}",
                                 "vms: {big: {memory: 1000G}}, disks: {d: {size: 1G}}"}) {
    apply(first + rule);
    const std::string replace = next.starts_with("vms: {a") ? " --replace a" : "";
    EXPECT_THAT(c.stack("apply --prune" + replace, "{stack: s, " + next + "}"),
                HasSubstr("failed: vm"));
    EXPECT_THAT(exported(), Not(HasSubstr("remote")));
    ASSERT_TRUE(has_vm("a")) << next;
    EXPECT_EQ(c.f.vm("a").id(), id);
  }
}

TEST_F(stack_order, no_vm_starts_during_a_planned_power_off_but_access_is_still_revoked) {
  apply("vms: {a: {}}, grants: {contractor: admin}");
  c.type("cluster power-off");
  c.settle();
  EXPECT_THAT(apply("vms: {a: {state: any}, b: {}}, grants: {contractor: admin}"),
              HasSubstr("a power-off is planned; nothing was changed"));
  EXPECT_THAT(apply("vms: {a: {}, b: {}}"), HasSubstr("failed: vm b"));
  EXPECT_EQ(c.f.vm("a").desired(), pb::DESIRED_STOPPED);
  EXPECT_THAT(exported(), Not(HasSubstr("contractor")));
  c.type("cluster power-off --cancel");
  EXPECT_THAT(apply("vms: {a: {}, b: {}}"), HasSubstr("1 created"));
}

TEST_F(stack_order, any_number_of_vms_that_cannot_start_do_not_hold_up_a_revocation) {
  apply("vms: {'a{1..120}': {state: stopped}}, grants: {contractor: admin}");
  for (const char* node : {"1", "2", "3"}) c.type(std::string{"node cordon "} + node);
  EXPECT_THAT(apply("vms: {'a{1..120}': {}}"), HasSubstr("no node can take"));
  EXPECT_THAT(exported(), Not(HasSubstr("contractor")));
  EXPECT_EQ(c.f.vm("a120").desired(), pb::DESIRED_STOPPED);
}

TEST_F(stack_order, vms_that_wait_for_the_power_on_count_as_running) {
  apply("vms: {'a{1..21}': {}, b: {}}, rules: {remote: {from_address: any, port: 22}}");
  const auto before = exported();
  c.type("cluster power-off");
  c.settle();
  EXPECT_EQ(exported(), before);
  EXPECT_THAT(apply("vms: {'a{1..21}': {label: {x: y}}, b: {state: stopped}}"),
              AllOf(HasSubstr("22 changed"), HasSubstr("1 deleted"), Not(HasSubstr("failed"))));
  EXPECT_EQ(c.f.vm("a1").desired(), pb::DESIRED_STOPPED);
  c.type("cluster power-off --cancel");
  EXPECT_EQ(c.f.vm("a1").desired(), pb::DESIRED_RUNNING);
  EXPECT_EQ(c.f.vm("a1").spec().labels_size(), 1);
  EXPECT_EQ(c.f.vm("b").desired(), pb::DESIRED_STOPPED);
}

TEST_F(stack_order, a_declared_address_is_not_given_to_another_vm) {
  expect_change(
      "vms: {x: {}}",
      "networks: {small: {subnet: 10.60.0.0/28}}, vms: {'app-{1..11}': {network: small}, "
      "db: {network: small, ip: 10.60.0.5, after: app-1}, dns: {network: small, ip: 10.60.0.10}}");
}

TEST_F(stack_order, a_running_vm_gives_up_its_address_only_with_restart) {
  apply("vms: {a: {ip: 10.77.0.20}, b: {ip: 10.77.0.21}}");
  EXPECT_THAT(apply("vms: {a: {ip: 10.77.0.21}, b: {ip: 10.77.0.22}}"),
              AllOf(HasSubstr("vm b"), HasSubstr("--restart")));
}

TEST_F(stack_order, a_vm_starts_after_one_that_has_to_get_a_disk_first) {
  apply("vms: {app: {after: db}, db: {}}, disks: {data: {size: 1G, vm: db}}");
  std::vector<std::string> starts;
  for (const auto& command : c.sent)
    if (command.has_vm_action()) starts.push_back(command.vm_action().name());
  EXPECT_THAT(starts, ::testing::ElementsAre("db", "app"));
}

TEST_F(stack_order, a_broken_vm_holds_up_neither_a_revocation_nor_other_vms) {
  apply(
      "vms: {job: {}}, grants: {contractor: admin}, rules: {remote: {from_address: any, port: "
      "22}}");
  c.failing = {"job"};
  c.f.observe("job", pb::PHASE_FAILED);
  EXPECT_THAT(apply("vms: {job: {}, web: {}}"),
              AllOf(HasSubstr("failed: vm job"), HasSubstr("create vm web"),
                    HasSubstr("delete rule remote")));
  EXPECT_THAT(exported(), AllOf(Not(HasSubstr("contractor")), Not(HasSubstr("remote"))));
  EXPECT_EQ(c.f.vm("web").phase(), pb::PHASE_RUNNING);
}

TEST_F(stack_order, a_vm_that_no_node_can_take_does_not_hold_up_a_revocation) {
  apply("vms: {big: {memory: 500G, state: stopped}}, grants: {contractor: admin}");
  EXPECT_THAT(apply("vms: {big: {memory: 500G}}"), HasSubstr("failed: vm big"));
  EXPECT_THAT(exported(), Not(HasSubstr("contractor")));
}

TEST_F(stack_order, a_disk_goes_to_another_pool_and_to_a_paused_vm_in_one_run) {
  apply("vms: {a: {node: 1}, b: {node: 3}}, disks: {d: {size: 1G, vm: b}}");
  c.type("vm pause a");
  c.f.observe("a", pb::PHASE_PAUSED);
  EXPECT_THAT(apply("vms: {a: {node: 1}, b: {node: 3}}, disks: {d: {size: 1G, vm: a, pool: word}}"),
              Not(HasSubstr("error")))
      << c.stack("disk list");
  EXPECT_EQ(c.f.vm("a").disks_size(), 1);
  EXPECT_EQ(c.f.vm("a").phase(), pb::PHASE_RUNNING);
}

TEST_F(stack_order, a_file_can_repair_a_failed_vm) {
  c.failing = {"db"};
  ASSERT_THAT(apply("vms: {db: {disk: 1G}}"), HasSubstr("failed: vm db"));
  c.failing = {};
  EXPECT_THAT(apply("vms: {db: {disk: 1G, firmware: uefi}}"), HasSubstr("1 changed"));
  EXPECT_EQ(c.f.vm("db").phase(), pb::PHASE_RUNNING);
}

TEST_F(stack_order, nothing_is_deleted_whose_replacement_has_failed) {
  apply("vms: {old: {}}, rules: {wall: {deny: true, port: 22}}");
  c.failing = {"new"};
  EXPECT_THAT(apply("vms: {new: {}}"), HasSubstr("not done because of that: delete vm old"));
  EXPECT_TRUE(has_vm("old"));
  EXPECT_THAT(exported(), HasSubstr("wall"));
  c.failing = {};
  EXPECT_THAT(apply("vms: {new: {}}"), HasSubstr("2 deleted"));
}

TEST_F(stack_order, no_vm_starts_if_a_rule_that_protects_it_has_failed) {
  c.refuses = [](const pb::Command& command) { return command.has_rule_create(); };
  EXPECT_THAT(
      apply("vms: {db: {label: tier=db}, web: {}}, rules: {wall: {deny: true, to: tier=db}}"),
      AllOf(HasSubstr("failed: rule wall"), HasSubstr("because of that: create vm db")));
  EXPECT_FALSE(has_vm("db"));
  EXPECT_TRUE(has_vm("web"));
}

/// Returns true if a deny rule protects each VM that has the label `tier`.
bool are_all_covered(const applied_stacks& c) {
  const auto rules = c.f.ask(from_text<pb::Query>("rule_list {}")).rules();
  return std::ranges::all_of(c.f.sm.vms_after({}, SIZE_MAX), [&](const auto& vm) {
    return vm->spec().labels().empty() || std::ranges::any_of(rules.items(), [&](const auto& rule) {
             return rule.deny() && satisfies(vm->spec().labels(), rule.to());
           });
  });
}

std::string walled(const std::string& vm, const std::string& tier) {
  return "vms: {" + vm + ": {label: tier=" + tier +
         "}}, rules: {wall: {deny: true, to: tier=" + tier + "}}";
}

TEST_F(stack_order, a_vm_stays_covered_wherever_a_change_of_its_label_and_deny_rule_stops) {
  for (const auto& [head, vm, apply] : {std::tuple{"{stack: s, ", "db", "apply"},
                                        {"{", "db", "apply"},
                                        {"{stack: s, ", "next", "apply --prune"}})
    for (int commands = 0;; ++commands) {
      SCOPED_TRACE(std::string{head} + vm + " after " + std::to_string(commands));
      applied_stacks fresh;
      fresh.stack("apply", head + walled("db", "a") + "}");
      fresh.commands_left = commands;
      const auto out = fresh.stack(apply, head + walled(vm, "b") + "}");
      EXPECT_TRUE(are_all_covered(fresh));
      fresh.commands_left = -1;
      if (out == "interrupted")
        EXPECT_THAT(fresh.stack(apply, head + walled(vm, "b") + "}"), Not(HasSubstr("error")));
      EXPECT_THAT(fresh.stack("export"), Not(HasSubstr("tier: a")));
      EXPECT_EQ(fresh.f.ask(from_text<pb::Query>("rule_list {}")).rules().items_size(), 1);
      if (out != "interrupted") break;
    }
}

TEST_F(stack_order, a_vm_stays_covered_if_a_step_of_that_change_fails) {
  for (int failing = 0; failing < 4; ++failing) {
    applied_stacks fresh;
    fresh.stack("apply", "{stack: s, " + walled("db", "a") + "}");
    fresh.refuses = [count = 0, failing](const pb::Command&) mutable { return count++ == failing; };
    EXPECT_THAT(fresh.stack("apply", "{stack: s, " + walled("db", "b") + "}"), HasSubstr("error"));
    EXPECT_TRUE(are_all_covered(fresh)) << failing;
  }
}

/// Returns true if a deny rule blocks connections from the VM web to the VM db.
bool is_db_walled_off(const applied_stacks& c) {
  const auto rules = c.f.ask(from_text<pb::Query>("rule_list {}")).rules();
  const auto db = c.f.vm("db");
  return std::ranges::any_of(rules.items(), [&](const pb::Rule& rule) {
    return rule.deny() && satisfies(c.f.vm("web").spec().labels(), rule.from()) &&
           satisfies(db.spec().labels(), rule.to()) &&
           (rule.network().empty() || rule.network() == db.nics(0).network());
  });
}

TEST_F(stack_order, a_connection_stays_denied_however_the_labels_of_its_ends_change) {
  const auto file = [](const std::string& web, const std::string& db, const std::string& rule) {
    return "{stack: s, vms: {web: {label: [" + web + "]}, db: {label: [" + db +
           "]}}, rules: {wall: {deny: true, " + rule + "}}}";
  };
  for (const auto& [rule, changed] :
       {std::pair{"to: y=a", file("x=a", "y=a, z=new", "to: z=new")},
        {"from: x=a", file("x=a", "y=a, z=new", "from: x=a, to: z=new")},
        {"from: x=a, to: y=a", file("x=b", "y=b", "from: x=b, to: y=b")},
        {"to: y=a", file("x=b", "y=b", "from: x=b, to: y=b")}})
    for (int commands = 0;; ++commands) {
      SCOPED_TRACE(changed + " after " + std::to_string(commands));
      applied_stacks fresh;
      fresh.stack("apply", file("x=a", "y=a", rule));
      fresh.commands_left = commands;
      const auto out = fresh.stack("apply", changed);
      EXPECT_TRUE(is_db_walled_off(fresh));
      fresh.commands_left = -1;
      EXPECT_THAT(out + fresh.stack("apply", changed), Not(HasSubstr("error")));
      EXPECT_EQ(fresh.f.ask(from_text<pb::Query>("rule_list {}")).rules().items_size(), 1);
      if (out != "interrupted") break;
    }
}

TEST_F(stack_order, a_deny_rule_stays_on_a_network_until_the_guest_has_left_it) {
  const auto file = [](const std::string& network, const std::string& rule) {
    return "{stack: s, networks: {a: {subnet: 10.80.0.0/24}, b: {subnet: 10.81.0.0/24}}, "
           "vms: {web: {}, db: {network: " +
           network + "}}, rules: {" + rule + ": {deny: true, network: " + network + "}}}";
  };
  for (const char* name : {"wall", "renamed"}) {
    applied_stacks fresh;
    EXPECT_THAT(fresh.stack("apply", file("a", "wall")), Not(HasSubstr("error")));
    for (int run = 0; run < 2; ++run) {
      EXPECT_THAT(fresh.stack("apply --prune", file("b", name)) + fresh.notes,
                  HasSubstr("until the VMs have restarted"));
      EXPECT_EQ(fresh.f.vm("db").nics(0).network(), "a");
      EXPECT_TRUE(is_db_walled_off(fresh));
    }
    EXPECT_THAT(fresh.stack("apply --prune --restart", file("b", name)), Not(HasSubstr("error")));
    EXPECT_TRUE(is_db_walled_off(fresh));
    EXPECT_EQ(fresh.f.ask(from_text<pb::Query>("rule_list {}")).rules().items_size(), 1);
  }
}

TEST_F(stack_order, two_tenants_have_rules_of_one_name) {
  expect_change("rules: {in: {port: 1}, shop/in: {port: 2}, crm/in: {port: 3}}",
                "rules: {in: {port: 4, tenant: shop}, crm/in: {port: 3}}");
}

TEST_F(stack_order, the_callers_own_role_goes_last_and_stays_after_a_failure) {
  ASSERT_THAT(apply("grants: {ann: {'*': admin}, bob: {'*': admin}}"), HasSubstr("2 created"));
  c.user = "ann";
  c.failing = {"web"};
  apply("grants: {bob: {'*': admin}}, vms: {web: {}}");
  EXPECT_THAT(exported(), HasSubstr("ann"));
  c.failing = {};
  EXPECT_THAT(apply("grants: {bob: {'*': admin}}, vms: {web: {}}"), HasSubstr("1 deleted"));
  EXPECT_TRUE(c.sent.back().has_access_set());
}

TEST_F(stack_order, the_plan_shows_changed_lines_warnings_and_the_harmless_fix) {
  const auto with = [](const std::string& address) {
    return "vms: {a: {state: stopped, image: base, disk: 2G, network_config: \"version: 2\\nx: " +
           address + "\\n\"}}";
  };
  apply(with("one"));
  EXPECT_THAT(apply(with("two")), HasSubstr("      - x: one\n      + x: two\n"));
  EXPECT_THAT(apply("vms: {a: {state: stopped, image: base, disk: 1G}}"),
              HasSubstr("to keep the VM, write `disk: 2G`"));
  const auto shown = c.stack(
      "diff",
      "{vms: {web: {publish: ['8080:80'], boot: cdrom}}, rules: {out: {deny: true, port: 8080}}}");
  EXPECT_THAT(shown,
              AllOf(HasSubstr("warning: vm web: --boot cdrom has no effect"),
                    HasSubstr("warning: rule out: it has no effect on the published port 8080")));
}

TEST_F(stack_order, flags_are_neither_widened_nor_repaired_and_the_nodes_keep_their_ports) {
  for (const char* line :
       {"rule create r --from-address ''", "rule create r --port ' '", "rule create r --network ''",
        "vm stop --label a=b --tenant ''", "policy create p --do snapshot --vm ''"})
    EXPECT_THAT(c.type(line).message(), HasSubstr(" is empty")) << line;
  EXPECT_THAT(c.type("rule create r --port '80 443'").message(), HasSubstr("not a valid port"));
  EXPECT_THAT(c.type("policy create p --do snapshot --all --keep '3 7d'").message(),
              HasSubstr("--keep"));
  EXPECT_EQ(c.type("policy create p --do snapshot --all --keep '3, 7 d'").message(), "");
  auto node = c.f.node(1);
  node.add_own_ports(7080);
  c.f.register_node(node);
  for (const std::string port : {"--publish 7080:80", "--port 7080:80", "--publish 7700:53/udp"})
    EXPECT_THAT(c.type("vm create web " + port).message(), HasSubstr("nodes listen on"));
}

struct stack_owner : stack_order {
  void SetUp() override {
    for (const char* line :
         {"access grant root admin --tenant *", "access grant ci operator --tenant shop",
          "access grant boss admin --tenant shop", "access grant olga operator --tenant default",
          "quota set shop --vms 10"})
      ASSERT_EQ(c.type(line).message(), "");
  }
  std::string as(const std::string& user, const std::string& line, const std::string& text = {}) {
    c.user = user;
    return c.stack(line, text);
  }
};

TEST_F(stack_owner, nobody_joins_a_stack_of_the_admin_or_of_another_tenant) {
  const std::string admins = "{stack: prod, vms: {dns: {}}}";
  as("root", "apply", admins);
  EXPECT_THAT(as("ci", "apply", "{stack: prod, vms: {shop/api: {}}}"), HasSubstr("1 created"));
  EXPECT_THAT(as("olga", "apply", "{stack: prod, vms: {mine: {}}}"), HasSubstr("1 created"));
  EXPECT_THAT(as("ci", "apply", "{stack: prod, tenant: lab, vms: {shop/other: {}}}"),
              HasSubstr("belongs to another tenant"));
  EXPECT_THAT(as("root", "diff --prune", admins), HasSubstr("no changes"));
}

TEST_F(stack_owner, a_stack_from_an_earlier_release_keeps_its_objects_and_can_grow) {
  as("root", "apply", "{stack: old, vms: {shop/api: {}}}");
  EXPECT_THAT(as("ci", "apply", "{stack: old, vms: {shop/api: {}, shop/web: {}}}"),
              HasSubstr("1 created, 1 unchanged"));
  EXPECT_THAT(as("ci", "export --stack old"), AllOf(HasSubstr("api"), HasSubstr("web")));
  // The stack may also be an admin's, so the new VM does not join it.
  EXPECT_THAT(as("root", "diff --prune", "{stack: old, vms: {shop/api: {}}}"),
              HasSubstr("no changes"));
  EXPECT_THAT(as("ci", "apply --prune", "{stack: old, vms: {shop/api: {vcpus: 2}}}"),
              AllOf(HasSubstr("1 changed"), HasSubstr("1 deleted")));
}

TEST_F(stack_owner, a_tenants_admin_adopts_the_export_and_need_not_name_the_tenant) {
  EXPECT_THAT(as("boss", "apply", "{vms: {web: {}}}"), HasSubstr("+ vm shop/web"));
  const auto text = "stack: mine\n" + as("boss", "export --tenant shop");
  ASSERT_THAT(text, HasSubstr("quotas"));
  EXPECT_THAT(as("boss", "apply --adopt", text), Not(HasSubstr("error")));
  EXPECT_THAT(as("boss", "diff", "{vms: {lab/web: {}}}"), HasSubstr("--tenant lab"));
  EXPECT_THAT(as("root", "export --tenant shpo"), HasSubstr("not_found"));
}

TEST_F(stack_order, an_empty_value_never_widens_and_a_pasted_file_is_told_why_it_fails) {
  for (const char* content :
       {"rules: {r: {port: []}}", "rules: {r: {port: }}", "rules: {r: {deny: }}",
        "rules: {r: {outbound: true, to_address: }}", "rules: {r: {from_address: ''}}",
        "rules: {r: {to: {}}}", "quotas: {default: {memory: }}",
        "networks: {n: {subnet: 10.1.0.0/24, outbound: }}", "vms: {a: {require: []}}",
        "policies: {p: {do: snapshot, label: []}}", "tenant: null", "rules: {r: }",
        "policies: {p: {do: stop, on: }}", "vms: {a: {state: }}", "grants: {bob: {'': admin}}"})
    EXPECT_THAT(apply(content), HasSubstr(" is empty")) << content;
  EXPECT_THAT(apply("profiles: {p: {require: zone=b}}, vms: {a: {profile: p, require: }}"),
              HasSubstr("1 created"));
  for (const auto& [text, cause] :
       {std::pair{"```yaml\nvms: {}\n```\n", "Markdown fence"},
        {"vms:\n<<<<<<< HEAD\n  a: {}\n=======\n>>>>>>> x\n", "merge conflict"},
        {"vms:\n\u00a0\u00a0a: {}\n", "no-break space"},
        {"{\n  // the VMs\n  \"vms\": {}\n}\n", "JSON has no comments"},
        {"rules: {r: {from_address: [a, b]}}", "one rule for each"}})
    EXPECT_THAT(c.stack("diff", text), HasSubstr(cause));
}

}  // namespace
}  // namespace blixard::model
