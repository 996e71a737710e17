// Plans and applies stacks on the real state machine.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "runtime/base/text/hex.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "tests/unit/combined/model/applied_stacks.hpp"
#include "tests/unit/combined/model/setting_examples.hpp"

namespace blixard::model {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::Not;
using ::testing::StartsWith;

const std::string shop_stack = R"(
stack: shop
quotas:
  default: {vms: 20, memory: 64G, pool: {word: 10G}}
networks:
  back: {subnet: 10.20.0.0/24, dns: [9.9.9.9], nat: no, reserve: [10.20.0.0/28]}
  lan: {bridge: br0, vlan: 10, subnet: 192.168.1.0/24, gateway: 192.168.1.1, range: 192.168.1.64/26}
rules:
  in: {to: {app: shop}, port: [443, 80], from_address: 192.168.0.0/16}
  out: {outbound: true, port: 53/udp, deny: true}
vms:
  web-{1..2}: {image: base, anti_affinity: web, label: {app: shop}, after: db, append: quiet}
  db: {disk: 1G, network: [back], ip: 10.20.0.50}
disks:
  data: {size: 1G, vm: db, iops: 100}
services:
  www: {select: {app: shop}, publish: 8080:80}
policies:
  snap: {do: snapshot, label: [app=shop], at: 08:00, every: 6h, on: mon-fri, zone: UTC}
grants:
  alice: {shop: operator, lab: viewer}
)";

std::string edited(std::string text, const std::string& from, const std::string& to) {
  EXPECT_THAT(text, HasSubstr(from));
  return text.replace(text.find(from), from.size(), to);
}

class stacks : public ::testing::Test {
 protected:
  void SetUp() override { ASSERT_THAT(c.stack("apply", shop_stack), HasSubstr("13 created")); }
  /// Checks that the command is refused with all these words, and changes nothing.
  void expect_refused(const std::string& line, const std::string& text,
                      std::initializer_list<const char*> words) {
    const auto before = c.f.sm.applied_index();
    const auto said = c.stack(line, text);
    for (const char* one : words) EXPECT_THAT(said, AllOf(StartsWith("error"), HasSubstr(one)));
    EXPECT_EQ(c.f.sm.applied_index(), before);
  }
  void expect_applied(const std::string& line, const std::string& text) {
    EXPECT_THAT(c.stack(line, text), Not(StartsWith("error")));
    EXPECT_THAT(c.stack("diff", text), HasSubstr("no changes"));
  }

  applied_stacks c;
};

TEST_F(stacks, a_plan_reads_only_the_vms_that_the_stack_owns_or_names) {
  ASSERT_THAT(c.stack("apply", "stack: other\nvms: {a: {}, b: {}}"), HasSubstr("2 created"));
  const auto listed = [&](const std::string& filter) {
    std::string out;
    const auto answer =
        c.f.ask(state::testing::from_text<pb::Query>("vm_list { stack { " + filter + " } }"));
    for (const auto& vm : answer.vms().vms()) out += vm.spec().name() + " ";
    return out;
  };
  EXPECT_EQ(listed(""), "");
  EXPECT_EQ(listed("name: 'other'"), "a b ");
  EXPECT_EQ(listed("name: 'other' objects: ['web-2', 'data']"), "a b db web-2 ")
      << "db has the disk";
  for (int i = 0; i < 1'000; ++i) (void)c.f.create("x" + std::to_string(i));
  std::string many;
  for (int i = 0; i < 1'000; ++i) many += " objects: 'x" + std::to_string(i) + "'";
  EXPECT_THAT(listed("name: 'other'" + many), ::testing::StartsWith("a b x0 x1 x10 "))
      << "too many to look up";
}

TEST_F(stacks, a_second_run_changes_nothing) {
  const auto before = c.f.sm.applied_index();
  EXPECT_EQ(c.stack("apply --prune --restart", shop_stack), "no changes, 13 unchanged\n");
  EXPECT_EQ(c.f.sm.applied_index(), before);
  EXPECT_EQ(c.f.vm("db").phase(), pb::PHASE_RUNNING);
  EXPECT_EQ(c.f.vm("db").disks(1).name(), "data");
}

TEST_F(stacks, an_export_changes_nothing_and_gives_another_cluster_the_same_definitions) {
  const auto exported = c.stack("export");
  EXPECT_THAT(c.stack("diff", exported), StartsWith("no changes"));
  applied_stacks other;
  EXPECT_THAT(other.stack("apply", exported), HasSubstr("13 created"));
  EXPECT_EQ(other.stack("export"), exported);
  EXPECT_EQ(c.stack("diff --prune", c.stack("export --stack shop")), "no changes, 13 unchanged\n");
}

TEST_F(stacks, a_removed_key_returns_to_its_default) {
  auto text = shop_stack;
  for (const char* part :
       {", memory: 64G, pool: {word: 10G}", ", dns: [9.9.9.9], nat: no", ", deny: true",
        ", iops: 100", ", every: 6h, on: mon-fri", ", ip: 10.20.0.50", ", anti_affinity: web"})
    text = edited(text, part, "");
  expect_applied("apply", text);
  const auto exported = c.stack("export --stack shop");
  for (const char* key : {"memory:", "pool:", "dns:", "nat:", "deny:", "iops:", "every:", "anti_"})
    EXPECT_THAT(exported, Not(HasSubstr(key)));
  EXPECT_EQ(c.f.vm("db").nics(0).address(), "10.20.0.50");
}

TEST_F(stacks, the_plan_shows_values_restarts_and_nodes) {
  const auto text = edited(edited(shop_stack, "disk: 1G", "disk: 1G, memory: 1G, watchdog: on"),
                           "{1..2}", "{1..3}");
  EXPECT_THAT(c.stack("diff", text),
              AllOf(HasSubstr("+ vm web-3  (on node "),
                    HasSubstr("~ vm db\n    memory: 256M -> 1G  (may need a restart)\n"
                              "    watchdog: (default) -> true  (needs a restart)\n"),
                    HasSubstr("1 to create, 1 to change, 12 unchanged")));
}

TEST_F(stacks, an_error_in_the_last_vm_shows_before_the_first_is_touched) {
  const auto text = edited(shop_stack, "disk: 1G", "disk: 2G");
  expect_refused("apply", edited(text, "{1..2}", "{1..4}"),
                 {"document:12: vm web-4", "unplaceable"});
  expect_refused("apply", edited(edited(text, "{1..2}", "{1..3}"), "vms: 20", "vms: 4"),
                 {"vm web-3", "quota_exceeded"});
}

TEST_F(stacks, it_stops_if_an_object_has_changed_since_the_plan) {
  c.while_asking = [&] { c.type("vm set db --priority 7"); };
  const auto text = edited(edited(shop_stack, "disk: 1G", "disk: 2G"), "vms: 20", "vms: 21");
  EXPECT_THAT(c.stack("apply", text), HasSubstr("vm db: it has changed since the plan"));
  EXPECT_THAT(c.stack("diff", text),
              AllOf(HasSubstr("vms: 20 -> 21"), HasSubstr("priority: 7 ->")));
}

TEST_F(stacks, what_cannot_change_in_place_needs_replace_and_the_old_vm_goes_to_the_trash) {
  const auto text = edited(shop_stack, "disk: 1G", "disk: 512M");
  expect_refused("apply", text, {"vm db: disk", "--replace db"});
  expect_refused("apply", edited(shop_stack, "image: base, ", ""), {"vm web-1: image"});
  expect_refused("apply", edited(shop_stack, "size: 1G", "size: 1M"), {"disk data: size"});
  expect_refused("apply", edited(shop_stack, "vlan: 10", "vlan: 11"), {"network lan: vlan"});
  const auto old = c.f.vm("db");
  expect_applied("apply --replace db", text);
  EXPECT_NE(c.f.vm("db").id(), old.id());
  EXPECT_EQ(c.f.vm("db").disks(1).id(), old.disks(1).id());
  EXPECT_THAT(c.stack("apply --replace db", text), HasSubstr("vm db is not replaced"));
  EXPECT_EQ(c.f.sm.trash_after({}, 9).size(), 1U);
}

TEST_F(stacks, prune_deletes_only_the_stacks_objects_and_no_data_without_consent) {
  const std::string rest = "stack: shop\nquotas: {default: {vms: 5}}\n";
  EXPECT_THAT(c.stack("apply", rest), HasSubstr("kept without --prune"));
  expect_refused("apply --prune", "stack: shop\nvms:\n", {"declare nothing"});
  expect_refused("apply --prune", "vms: {word: }", {"name of a stack"});
  expect_refused("apply --prune", rest, {"disk data", "--delete-data"});
  c.type("cluster set --keep-deleted 0");
  expect_refused("apply --prune", edited(shop_stack, "{1..2}", "1"), {"vm web-2", "--delete-data"});
  EXPECT_THAT(c.stack("apply --prune --delete-data", rest), HasSubstr("12 deleted"));
  EXPECT_THAT(c.stack("export"),
              AllOf(HasSubstr("word:"), HasSubstr("lab:"), Not(HasSubstr("db"))));
}

TEST_F(stacks, a_vm_is_not_deleted_into_a_trash_without_room) {
  for (const std::uint64_t node : {1, 2, 3})
    c.report(node,
             from_text<pb::NodePools>("pools { size_bytes: 999999999999 is_about_to_fill: true }"));
  expect_refused("apply --prune", edited(shop_stack, "{1..2}", "1"), {"vm web-2", "short of room"});
  expect_applied("apply --prune --delete-data", edited(shop_stack, "{1..2}", "1"));
  EXPECT_TRUE(c.f.sm.trash_after({}, 9).empty());
}

TEST_F(stacks, only_the_vm_whose_successor_needs_its_space_bypasses_the_trash) {
  const auto size =
      std::to_string(c.f.sm.inventory()->find(node_id{1})->capacity.disk_bytes / 3 * 2);
  const auto text = [&](const std::string& user) {
    const auto rest = ", image: base, replicas: 1, node: 1, user: " + user + "}";
    return "{stack: two, vms: {big: {disk: " + size + rest + ", small: {disk: 1G" + rest + "}}";
  };
  expect_applied("apply", text("ann"));
  c.report(1, from_text<pb::NodePools>("pools { size_bytes: 999999999999999 used_bytes: " + size +
                                       " }"));
  const std::string line = "apply --replace big --replace small";
  expect_refused(line, text("bob"), {"vm big", "short of room", "--delete-data"});
  expect_applied(line + " --delete-data", text("bob"));
  const auto kept = c.f.sm.trash_after({}, 9);
  ASSERT_EQ(kept.size(), 1U);
  EXPECT_EQ(kept[0]->vm().spec().name(), "small");
}

TEST_F(stacks, objects_of_others_are_taken_over_only_on_request) {
  const std::string text = "stack: other\nnetworks: {lab: {subnet: 10.88.0.0/24}}\n";
  expect_refused("apply", text, {"network lab", "--adopt"});
  expect_applied("apply --adopt", text);
  const auto renamed = edited(shop_stack, "stack: shop", "stack: store");
  expect_refused("apply --adopt", renamed, {"belongs to stack shop"});
  expect_refused("apply", "vms: {db: {state: stopped}}", {"belongs to stack shop"});
  expect_applied("apply --adopt-from shop", renamed);
}

TEST_F(stacks, a_rolling_restart_takes_one_vm_of_a_group_at_a_time_and_stops_at_a_failure) {
  using rounds = std::vector<std::vector<std::string>>;
  const auto text = edited(shop_stack, "quiet", "loud");
  EXPECT_THAT(c.stack("apply", text), HasSubstr("wait for the next start"));
  c.started = {{}};
  c.failing = {"web-1"};
  EXPECT_THAT(c.stack("apply --restart", text), HasSubstr("vm web-1: it is failed"));
  EXPECT_THAT(c.stack("apply --restart", text), HasSubstr("vm web-1: it is failed"));
  EXPECT_EQ(c.started, (rounds{{"web-1"}, {"web-1"}, {}}));
  c.failing.clear();
  expect_applied("apply --restart", text);
  c.started = {{}};
  const auto with_uefi = edited(text, "image: base", "image: base, firmware: uefi");
  expect_refused("apply", with_uefi, {"only while it is stopped", "--restart"});
  expect_applied("apply --restart", with_uefi);
  EXPECT_EQ(c.started, (rounds{{"web-1"}, {"web-2"}, {}}));
}

TEST_F(stacks, the_declared_state_is_reached_from_every_other) {
  for (const char* command : {"vm stop db", "vm pause db"}) {
    EXPECT_EQ(c.type(command).message(), "");
    EXPECT_THAT(c.stack("diff", edited(shop_stack, "disk: 1G", "disk: 1G, state: any")),
                StartsWith("no changes"));
    expect_applied("apply", shop_stack);
    EXPECT_EQ(c.f.vm("db").desired(), pb::DESIRED_RUNNING);
  }
  expect_applied("apply", edited(shop_stack, "disk: 1G", "disk: 1G, state: stopped, tpm: true"));
  EXPECT_EQ(c.f.vm("db").phase(), pb::PHASE_STOPPED);
}

TEST_F(stacks, secrets_are_never_shown_and_stay_if_omitted) {
  const std::string text =
      "vms: {job: {command: run, env: {KEY: hunter2}}, box: {user_data: \"#!x\\n\"}}";
  EXPECT_THAT(c.stack("apply", text), AllOf(HasSubstr("env: (secret)"), Not(HasSubstr("hunter"))));
  EXPECT_THAT(c.stack("diff", edited(text, "hunter2", "hunter3")),
              AllOf(HasSubstr("env: (secret, changed)"), Not(HasSubstr("hunter"))));
  EXPECT_THAT(c.stack("export"), AllOf(Not(HasSubstr("hunter")), Not(HasSubstr("#!"))));
  expect_applied("apply", "vms: {job: {command: run, priority: 3}, box: }");
  EXPECT_EQ(c.f.vm("job").spec().process().env(0).value(), "hunter2");
  EXPECT_EQ(c.f.vm("box").spec().first_boot().user_data(), "#!x\n");
}

TEST_F(stacks, no_change_loses_a_secret_that_the_file_omits) {
  expect_applied("apply",
                 "vms: {box: {disk: 2G, firmware: uefi, user_data: \"#!x\\n\", state: stopped}}");
  expect_refused("apply", "vms: {box: {user: bob, state: stopped}}", {"would lose its user_data"});
  expect_refused("apply --replace box", "vms: {box: {disk: 1G}}", {"would lose its user_data"});
  const std::string without = "vms: {box: {user_data: ''}}";
  EXPECT_THAT(c.stack("diff --replace box", without),
              AllOf(HasSubstr("disk: 2G -> (default)"), HasSubstr("firmware: uefi -> (default)"),
                    HasSubstr("user_data: (secret, changed)")));
  expect_applied("apply --replace box", without);
  EXPECT_EQ(c.f.vm("box").spec().first_boot().user_data(), "");
}

TEST_F(stacks, user_data_is_checked_only_if_it_is_new_or_changed) {
  const std::string text = "vms: {box: {state: stopped, user_data: \"#cloud-config\\na: *b\\n\"}}";
  expect_refused("apply", text, {"user_data", "line 2", "add skip_cloud_init_check"});
  expect_applied("apply", edited(text, "state:", "skip_cloud_init_check: true, state:"));
  EXPECT_EQ(c.f.vm("box").spec().first_boot().user_data(), "#cloud-config\na: *b\n");
  expect_applied("apply", edited(text, "state:", "priority: 3, state:"));
  for (const char* line : {"apply", "diff --compare"})
    expect_refused(line, edited(text, "*b", "*c"), {"line 2"});
  expect_applied("apply", edited(text, "*b", "b"));
  expect_refused("apply", "vms: {box: {network_config: \"version: *b\\n\"}}", {"line 1"});
}

TEST_F(stacks, prune_spares_what_another_stack_has_adopted_since_the_plan) {
  c.while_asking = [&] {
    c.f.run(from_text<pb::Command>(
        "stack: 'other' stack_adopt { from: 'shop' object { tenant: 'default' name: 'web-2' } }"));
  };
  EXPECT_THAT(c.stack("apply --prune", edited(shop_stack, "{1..2}", "1")),
              HasSubstr("vm web-2: it has changed since the plan"));
  expect_refused("apply", "stack: more\ndisks: {x: {size: 1G, vm: db}}", {"belongs to stack shop"});
}

TEST_F(stacks, a_later_run_restarts_a_vm_whose_host_name_has_changed) {
  const auto text = edited(shop_stack, "image: base", "image: base, hostname: www");
  expect_applied("apply", edited(text, "vm: db", "vm: default/DB"));
  c.started = {{}};
  expect_applied("apply --restart", text);
  EXPECT_EQ(c.started.size(), 3U);
  EXPECT_THAT(c.stack("diff --restart", text), StartsWith("no changes"));
}

TEST_F(stacks, an_image_is_known_by_its_checksum_and_an_uploaded_one_is_data) {
  const auto declared = [](const std::string& sum) {
    return "stack: images\nimages: {installer: {url: 'https://example.org/a', " + sum + "}}";
  };
  expect_refused("apply --adopt", declared("sha256: " + std::string(64, 'c')),
                 {"another checksum"});
  expect_refused("apply --adopt", declared("sha512: " + std::string(128, 'c')),
                 {"another checksum"});
  expect_applied("apply --adopt", declared("sha256: " + hex_encode(std::string(32, 'b'))));
  expect_refused("apply --prune", "stack: images\nquotas: {a: {}}",
                 {"image installer", "--delete-data"});
}

TEST(stack_runs, one_that_is_interrupted_at_any_command_is_finished_by_the_next) {
  auto next = edited(edited(shop_stack, "disk: 1G", "disk: 512M"), "{1..2}", "{2..3}");
  next = edited(edited(next, "443", "444"), "image: base", "image: base, firmware: uefi");
  const std::string line = "apply --prune --replace db --restart";
  std::string expected;
  for (std::int64_t commands = -1; commands < 32; ++commands) {
    applied_stacks c;
    c.commands_left = commands;
    for (const auto& text : {shop_stack, next})
      if (c.stack(line, text) == "interrupted") {
        EXPECT_THAT(c.stack(line, text), Not(StartsWith("error"))) << commands;
      }
    if (expected.empty()) expected = c.stack("export");
    EXPECT_EQ(c.stack("export"), expected) << commands;
    EXPECT_THAT(c.stack("diff --prune --restart", next), StartsWith("no changes")) << commands;
  }
}

TEST(stack_runs, every_vm_setting_survives_an_export_and_is_set_and_reset_in_place) {
  for (const auto& s : vm_settings()) {
    SCOPED_TRACE(s.flag);
    applied_stacks with;
    applied_stacks without;
    ASSERT_EQ(with.type(create_without(s, typed(s)) + " --stopped").message(), "");
    ASSERT_EQ(without.type(create_without(s) + " --stopped").message(), "");
    const auto text = with.stack("export");
    const auto plain = without.stack("export");
    EXPECT_THAT(with.stack("diff", text), StartsWith("no changes"));
    const auto* key = cli::section_of(pb::ObjectRef::VM).key(s.api_name());
    if (key == nullptr || key->is_secret || s.flag == "--ssh-password") continue;
    applied_stacks empty;
    EXPECT_THAT(empty.stack("apply", text), HasSubstr("1 created"));
    auto expected = cli::settings_of(with.f.vm("db"));
    expected.merge(cli::assigned_addresses_of(with.f.vm("db")));
    EXPECT_EQ(cli::settings_of(empty.f.vm("db")), expected);
    if (s.change == effect::never || s.flag == "--disk") continue;
    // The CD gives a new VM a screen, which one that boots the default guest cannot have.
    const auto changed = s.flag == "--cdrom" ? edited(text, "screen: \"on\"", "") : text;
    EXPECT_THAT(without.stack("apply", changed), HasSubstr("1 changed"));
    EXPECT_EQ(cli::settings_of(without.f.vm("db"))[key->name],
              cli::settings_of(with.f.vm("db"))[key->name]);
    EXPECT_THAT(with.stack("apply", plain), Not(StartsWith("error")));
    EXPECT_THAT(with.stack("diff", plain), StartsWith("no changes"));
  }
}

TEST_F(stacks, an_export_keeps_the_interval_of_a_standby_whose_default_is_not_a_day) {
  const std::string start = R"(stack: s
policies: {near: {do: follow, from: /backups/a, secrets: "RESTIC_PASSWORD=one\n")";
  for (const char* end : {"}}", ", every: day}}", ", every: 1h}}", "}}"}) {
    expect_applied("apply", start + end);
    EXPECT_THAT(c.stack("diff", c.stack("export --stack s")), StartsWith("no changes")) << end;
  }
}

TEST_F(stacks, a_renamed_vm_keeps_its_place_in_start_orders_and_policies) {
  c.type("policy create nightly --do snapshot --vm db --zone UTC");
  EXPECT_EQ(c.type("vm rename db data").message(), "there is a disk 'data'");
  EXPECT_EQ(c.type("vm rename db web-1").message(), "VM 'web-1' exists");
  c.type("policy create all --do stop --at 03:00 --tenant '*' --vm web-1 --zone UTC");
  EXPECT_THAT(c.type("vm rename web-1 www").message(), HasSubstr("a policy for all tenants"));
  const auto id = c.f.vm("db").id();
  EXPECT_EQ(c.type("vm rename db sql").message(), "");
  EXPECT_EQ(c.f.vm("sql").id(), id);
  EXPECT_EQ(c.f.vm("db").id(), 0U);
  EXPECT_THAT(c.stack("export"), AllOf(HasSubstr("after: [sql]"), HasSubstr("vm: [sql]"),
                                       HasSubstr("vm: sql"), Not(HasSubstr("db"))));
  EXPECT_EQ(c.f.sm.digest(), c.f.sm.digest_from_scratch());
}

}  // namespace
}  // namespace blixard::model
