// Checks every row of the table of VM settings against the CLI, the API and the state machine.
#include "runtime/model/vm_settings.hpp"

#include <gmock/gmock.h>

#include <ctime>
#include <map>
#include <set>

#include "messages/domain/vm_pending.hpp"
#include "messages/domain/vm_warm.hpp"
#include "runtime/api/routes.hpp"
#include "runtime/cli/commands/imports/libvirt_domain.hpp"
#include "runtime/cli/commands/vm/same_vm.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/network/plan/desired_state.hpp"
#include "tests/unit/combined/model/applied_stacks.hpp"
#include "tests/unit/combined/model/setting_examples.hpp"
#include "tests/unit/combined/model/typed_commands.hpp"

namespace blixard::model {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

std::vector<std::string> values_of(const vm_setting& s, const pb::VmSpec& spec) {
  return values_at(spec, s.path());
}

TEST(vm_settings, only_fields_with_other_bytes_may_differ) {
  const auto differing = [](const std::string& a, const std::string& b) {
    using state::testing::from_text;
    std::vector<std::string> out;
    for (const auto* field :
         fields_that_may_differ(from_text<pb::VmSpec>(a), from_text<pb::VmSpec>(b)))
      out.push_back(field->name());
    return out;
  };
  const std::string base = "name: 'a' labels { key: 'x' } labels { key: 'y' } ";
  EXPECT_THAT(differing(base, base), IsEmpty());
  EXPECT_THAT(differing(base, base + "labels { key: 'z' }"), ElementsAre("labels"));
  EXPECT_THAT(differing(base + "vcpus: 2", base + "is_protected: true"),
              ElementsAre("vcpus", "is_protected"));
}

TEST(vm_settings, every_field_of_the_spec_has_a_row) {
  // The first three are arguments of the command, and the cluster maintains the others.
  std::set<std::string> covered{
      "name",          "tenant",         "desired",    "attached_bytes",
      "boots_from_cd", "boots_own_disk", "pool_bytes", "restart.backoff_max_seconds"};
  for (const auto& s : vm_settings()) covered.emplace(s.field);
  const auto* spec = pb::VmSpec::descriptor();
  for (int i = 0; i < spec->field_count(); ++i) {
    const auto* field = spec->field(i);
    if (covered.contains(field->name())) continue;
    ASSERT_NE(field->message_type(), nullptr) << field->name() << " has no row";
    for (int j = 0; j < field->message_type()->field_count(); ++j)
      EXPECT_THAT(covered, Contains(field->name() + "." + field->message_type()->field(j)->name()));
  }
}

TEST(vm_settings, the_api_has_every_setting_under_its_name) {
  const auto has = [](std::string_view path, const vm_setting& s) {
    const auto& all = (*api::find_route(path))->parameters;
    const auto it = std::ranges::find(all, s.flag, &api::parameter::flag);
    return it != all.end() && it->name == s.api_name();
  };
  for (const auto& s : vm_settings()) {
    EXPECT_TRUE(has("/v1/vm/create", s)) << s.flag;
    EXPECT_EQ(has("/v1/vm/set", s), s.change != effect::never) << s.flag;
  }
}

TEST(vm_settings, a_flag_sets_its_field_and_if_missing_notices_the_difference) {
  for (const auto& s : vm_settings()) {
    SCOPED_TRACE(s.flag);
    const auto with = typed_commands{}.type(create_without(s, typed(s)) + " --stopped");
    const auto without = typed_commands{}.type(create_without(s) + " --stopped");
    ASSERT_EQ(with.message() + without.message(), "");
    EXPECT_NE(values_of(s, with.vm().spec()), values_of(s, without.vm().spec()));

    auto inv = *cli::parse_command(*cli::split_words(create_without(s, typed(s))));
    inv.texts = {{"user-data", "#cloud-config\npackages: [vim]\n"},
                 {"network-config", "version: 2\n"}};
    pb::Command requested;
    ASSERT_TRUE(parse(requested, inv.spec->build(inv, {})->body));
    EXPECT_THAT(cli::flags_that_differ(inv, requested.vm_create().spec(), with.vm()), IsEmpty());
    if (s.flag == "--backend" || s.flag == "--new-tpm") continue;  // chosen or reset by the node
    EXPECT_THAT(cli::flags_that_differ(inv, requested.vm_create().spec(), without.vm()),
                Contains(s.flag));
  }
}

TEST(vm_settings, typing_the_default_changes_nothing) {
  for (const auto& s : vm_settings()) {
    const auto by_default = s.shown_default();
    const bool is_description = by_default.find(' ') != std::string::npos;
    if (by_default.empty() || is_description || by_default == "generated") continue;
    // These are stored as given or as an empty item, and an omitted one has the same meaning.
    if (s.flag == "--max-per-node" || s.flag == "--network" || s.flag == "--nic-name") continue;
    SCOPED_TRACE(s.flag);
    const auto given = " " + std::string{s.flag} + " " + by_default;
    const auto with = typed_commands{}.type(create_without(s, given) + " --stopped");
    const auto without = typed_commands{}.type(create_without(s) + " --stopped");
    ASSERT_EQ(with.message(), "");
    EXPECT_EQ(values_of(s, with.vm().spec()), values_of(s, without.vm().spec()));
  }
}

TEST(vm_settings, an_invalid_value_is_refused_with_the_flag_in_the_details) {
  for (const auto& s : vm_settings()) {
    if (s.parser == syntax::toggle || s.parser > syntax::choice) continue;
    const auto line = create_without(s, " " + std::string{s.flag} + " nonsense");
    const auto request = cli::parse_command(*cli::split_words(line)).and_then([](const auto& i) {
      return i.spec->build(i, {});
    });
    ASSERT_FALSE(request) << line;
    EXPECT_EQ(request.error().details.flag, s.flag);
  }
}

std::string shown_text(const pb::Answer& answer) {
  cli::command_result r;
  r.answer = std::make_shared<pb::Answer>(answer);
  return cli::render_text(r, *cli::parse_command(*cli::split_words("vm show db")));
}

TEST(vm_settings, vm_show_has_every_setting_in_its_text_and_its_json) {
  for (const auto& s : vm_settings()) {
    SCOPED_TRACE(s.flag);
    const auto with = typed_commands{}.type(create_without(s, typed(s)) + " --stopped");
    const auto without = typed_commands{}.type(create_without(s) + " --stopped");
    EXPECT_NE(cli::vm_json(with.vm()), cli::vm_json(without.vm())) << "the row needs a json_key";
    if (s.flag == "--replicas") continue;  // the disk's line has them once the VM is placed
    EXPECT_NE(shown_text(with), shown_text(without)) << "the row needs a label";
    if (s.label.empty()) continue;
    const auto line = "\n" + std::string{s.label} + "  ";
    EXPECT_THAT(shown_text(with), HasSubstr(line));
    EXPECT_FALSE(shown_text(without).contains(line)) << "the default has no line";
  }
}

TEST(vm_settings, a_pending_change_of_a_setting_with_a_label_is_shown) {
  for (const auto& s : vm_settings()) {
    if (s.label.empty() || s.change != effect::next_start) continue;
    typed_commands cluster;
    cluster.type(create_without(s));
    cluster.f.observe("db", pb::PHASE_RUNNING);
    const auto answer = cluster.type("vm set db" + typed(s));
    EXPECT_THAT(shown_text(answer),
                ::testing::ContainsRegex("\nnext start +" + std::string{s.label}));
    EXPECT_TRUE(cli::vm_json(answer.vm())["next_start"].contains(s.api_name())) << s.flag;
  }
}

TEST(vm_settings, an_event_names_the_changed_settings_and_their_amounts) {
  typed_commands cluster;
  cluster.type("vm create db --backend qemu --disk 1G --stopped");
  cluster.type("vm set db --memory 1G --stop-timeout 7 --watchdog --iops 5 --ttl 1m --after word");
  EXPECT_THAT(cluster.f.vm("db").events().rbegin()->text(),
              "changed memory from 256M to 1G, stop timeout from 90 s to 7 s, start order, "
              "watchdog, disk limits, time to live from never to 60 s");
}

TEST(vm_settings, an_export_has_a_setting_or_reports_it_as_lost) {
  const auto domain_of = [](const pb::Vm& vm) {
    return cli::libvirt_domain_of(vm, {.disks = {{}}, .seed = {}, .variables = {}});
  };
  // These decide only what the exported files contain.
  const std::set<std::string_view> in_files{"--disk", "--image", "--backend", "--new-tpm"};
  for (const auto& s : vm_settings()) {
    if (in_files.contains(s.flag) || s.group == groups::login) continue;
    SCOPED_TRACE(s.flag);
    const auto with = typed_commands{}.type(create_without(s, typed(s)) + " --stopped").vm();
    const auto without = typed_commands{}.type(create_without(s) + " --stopped").vm();
    const auto key = s.group == groups::health ? "health" : s.api_name();
    if (s.is_exported)
      EXPECT_NE(domain_of(with), domain_of(without));
    else
      EXPECT_THAT(cli::lost_in_libvirt(with), Contains("the setting '" + key + "'"));
  }
}

TEST(vm_settings, hosts_notice_every_change_of_a_network_setting) {
  for (const auto& s : vm_settings()) {
    if (s.group != groups::networking) continue;
    typed_commands cluster;
    cluster.type(create_without(s) + " --stopped");
    network::desired_state host{node_id{1}};
    const auto advance = [&] {
      return host.advance(cluster.f.sm.for_hosts(), [](const auto*, const auto*) {});
    };
    advance();
    ASSERT_EQ(cluster.type("vm set db" + typed(s)).message(), "") << s.flag;
    EXPECT_NE(advance(), network::state_change::none) << s.flag << ": see network_fields()";
  }
}

// ---------------------------------------------------------------- warm starts

/// Creates the VM `db` with the command, and saves its memory as the snapshot `db@warm`.
void save_memory_of(typed_commands& cluster, const std::string& create) {
  ASSERT_EQ(cluster.type(create).message(), "");
  cluster.f.observe("db", pb::PHASE_RUNNING);
  const auto vm = cluster.f.vm("db");
  const auto file = [](char hash) { return "{ hash: '" + std::string(32, hash) + "' bytes: 9 } "; };
  auto command = from_text<pb::Command>(
      "image_add { image { name: 'db@warm' firmware: FIRMWARE_NONE files " + file('d') +
      "memory_files " + file('r') + "memory_files " + file('s') +
      "source { tenant: 'default' vm: 'db' vm_id: " + std::to_string(vm.id()) +
      " } memory { vcpus: 1 memory_bytes: 268435456 prepared: true } } }");
  command.mutable_image_add()->set_node(vm.node());
  auto& disk = *command.mutable_image_add()->mutable_image()->mutable_files(0);
  disk.set_disk_bytes(GiB);
  disk.set_format("raw");
  ASSERT_EQ(cluster.f.run(command).message(), "");
}

TEST(vm_settings, a_clone_with_another_value_starts_cold_unless_the_row_allows_it) {
  for (const auto& s : vm_settings()) {
    if (s.warm == warm_rule::may_differ || s.change == effect::immediately ||
        s.group == groups::placement || s.backend == backend_rule::selects_process)
      continue;
    SCOPED_TRACE(s.flag);
    typed_commands cluster;
    save_memory_of(cluster, create_without(s));
    const auto clone = cluster.type("vm create job --image db@warm" + typed(s));
    ASSERT_EQ(clone.message(), "");
    EXPECT_THAT(clone.vm().warm().why().names(), Contains(HasSubstr(std::string{s.flag})))
        << "the row needs a warm_rule";
  }
}

TEST(vm_settings, a_clone_inherits_a_saved_setting_and_its_stack_leaves_that_alone) {
  for (const auto& s : vm_settings()) {
    if (s.warm != warm_rule::saved && s.flag != "--cdrom") continue;
    SCOPED_TRACE(s.flag);
    applied_stacks cluster;
    save_memory_of(cluster, create_without(s, typed(s)));
    for (int run = 0; run < 2; ++run)
      cluster.stack("apply", "stack: jobs\nvms: {job: {image: db@warm, state: stopped}}");
    const auto clone = cluster.f.vm("job");
    EXPECT_EQ(values_of(s, clone.spec()), values_of(s, cluster.f.vm("db").spec()));
    EXPECT_TRUE(should_start_warm(clone));
  }
}

// ---------------------------------------------------------------- changes

/// Changes the setting of a running VM, and returns when the change takes effect.
std::set<effect> observed_effect(const vm_setting& s) {
  typed_commands cluster;
  EXPECT_EQ(cluster.type(create_without(s)).message(), "");
  cluster.f.observe("db", pb::PHASE_RUNNING);
  const auto before = cluster.f.vm("db");
  const auto answer = cluster.type("vm set db" + typed(s));
  if (code_of(answer) == errc::invalid_state) return {effect::when_stopped, effect::first_boot};
  if (code_of(answer) != errc::ok) return {effect::never};
  auto after = answer.vm();
  const bool waits = after.has_next();
  apply_pending_settings(after);
  EXPECT_NE(values_of(s, after.spec()), values_of(s, before.spec()));
  if (waits) return {effect::next_start, effect::when_possible};
  if (after.has_runs_as()) return {effect::when_possible};
  // The node reads these only when it starts the VM.
  if (s.flag == "--cpu" || s.flag == "--hardware" || s.field.starts_with("first_boot."))
    return {effect::next_start};
  return {effect::immediately, effect::when_possible};
}

TEST(vm_settings, a_change_takes_effect_when_the_table_says) {
  for (const auto& s : vm_settings()) {
    SCOPED_TRACE(s.flag);
    if (s.flag == "--disk") continue;  // the next test has it
    EXPECT_THAT(observed_effect(s), Contains(s.change));
  }
}

TEST(vm_settings, a_disk_size_and_the_other_settings_apply_together_or_not_at_all) {
  typed_commands c;
  ASSERT_EQ(c.type("vm create db --disk 2G").message(), "");
  ASSERT_EQ(c.type("quota set default --disk 10G --vcpus 8").message(), "");
  const auto before = c.f.vm("db").SerializeAsString();
  for (const auto& [flags, why] : {std::pair{"--vcpus 2 --disk 1G", "can only grow"},
                                   {"--vcpus 2 --disk 50G", "may have 10G disk"},
                                   {"--vcpus 12 --disk 3G", "may have 8 vcpus"}}) {
    EXPECT_THAT(c.type(std::string{"vm set db "} + flags).message(), ::testing::HasSubstr(why));
    EXPECT_EQ(c.f.vm("db").SerializeAsString(), before) << flags;
  }
  const auto both = c.type("vm set db --vcpus 2 --disk 3G").vm();
  EXPECT_EQ(both.spec().vcpus(), 2U);
  EXPECT_EQ(both.spec().disk_bytes(), 3 * GiB);
  EXPECT_EQ(c.type("vm set db --disk 4G").vm().disks(0).bytes(), 4 * GiB);

  ASSERT_EQ(c.type("disk create word --size 1G").message(), "");
  EXPECT_THAT(c.type("vm set word --disk 2G").message(),
              ::testing::HasSubstr("has no system disk"));
  EXPECT_EQ(c.disk("word").bytes(), GiB) << "it only has the VM's name";
}

TEST(vm_settings, every_change_and_its_undo_flag_work_on_a_stopped_vm) {
  for (const auto& s : vm_settings()) {
    if (s.change == effect::never || s.flag == "--disk") continue;
    SCOPED_TRACE(s.flag);
    typed_commands cluster;
    const auto original = cluster.type(create_without(s) + " --stopped").vm().spec();
    const auto changed = cluster.type("vm set db" + typed(s));
    ASSERT_EQ(changed.message(), "");
    EXPECT_NE(values_of(s, changed.vm().spec()), values_of(s, original));
    if (s.clear.flag.empty()) continue;
    const auto undone = cluster.type("vm set db " + std::string{s.clear.flag});
    ASSERT_EQ(undone.message(), "");
    EXPECT_EQ(values_of(s, undone.vm().spec()), values_of(s, original));
  }
}

TEST(vm_settings, the_released_levels_accept_the_same_field_numbers_as_their_releases) {
  const auto accepted = [](std::uint32_t level) {
    std::vector<std::uint32_t> out;
    for (std::uint32_t field = 0; field < 200; ++field)
      if (may_be_replaced(field, level)) out.push_back(field);
    return out;
  };
  EXPECT_THAT(accepted(1), ElementsAre(4, 5, 10, 12, 13, 14, 15, 16));
  EXPECT_THAT(accepted(2), ElementsAre(4, 5, 8, 10, 12, 13, 14, 15, 16, 17, 21, 22, 23, 25, 27, 29,
                                       31, 33, 36, 37, 38, 43, 44, 45, 47, 49, 63, 64));
}

// ---------------------------------------------------------------- repeated flags

/// Returns the n-th of many different values for a flag.
std::string nth_value(const cli::flag_spec& flag, int n) {
  const auto number = std::to_string(n + 1);
  if (flag.value == "K=V") return "k" + number + "=v";
  if (flag.value == "HOST:GUEST") return number + ":80";
  if (flag.value == "HOST" || flag.value == "N" || flag.value == "NODE") return number;
  if (flag.name == "--mac") return "52:54:00:12:34:56";
  if (flag.name == "--ssh-key") return ssh_key + number;
  if (flag.value == "ADDRESS" || flag.value == "RANGE")
    return "10.88." + std::to_string(n / 250) + "." + std::to_string(n % 250 + 1);
  return (flag.value == "FILE" ? "/srv/n" : "n") + number;
}

/// Returns the processor time that the CLI and the state machine need for a command that has the
/// flag `count` times, whether or not they accept it.
std::clock_t cost_with(const cli::command_spec& command, const cli::flag_spec& flag, int count) {
  typed_commands cluster;
  const bool is_process = flag.name.ends_with("-env");
  cluster.type(is_process ? "vm create db --command true" : "vm create db");
  auto words = *cli::split_words(command.name() == "vm set"      ? "vm set db"
                                 : command.name() == "vm create" ? "vm create new"
                                                                 : std::string{command.example});
  if (is_process) words.insert(words.end(), {"--command", "true"});
  for (int n = 0; n < count; ++n)
    words.insert(words.end(), {std::string{flag.name}, nth_value(flag, n)});
  const auto began = std::clock();
  const auto request = cli::parse_command(words).and_then([](const cli::invocation& i) {
    return i.spec->build != nullptr ? i.spec->build(i, {}) : tl::unexpected(error{});
  });
  if (pb::Command c; request && request->kind != frame_kind::query && parse(c, request->body))
    cluster.f.run(c);
  return std::clock() - began;
}

TEST(repeated_flags, sixteen_times_the_values_cost_far_less_than_256_times_as_much) {
  for (const auto& command : cli::command_table())
    for (const auto& flag : command.flags) {
      if (!flag.repeated) continue;
      const auto few = cost_with(command, flag, 250);
      EXPECT_LT(cost_with(command, flag, 4000), 64 * few) << command.name() << " " << flag.name;
    }
}

TEST(repeated_flags, a_flag_can_be_given_100000_times_at_most) {
  std::vector<std::string> words{"vm", "create", "db"};
  words.insert(words.end(), 100'000, "--label=k=v");
  EXPECT_TRUE(cli::parse_command(words));
  words.emplace_back("--label=k=v");
  EXPECT_EQ(cli::parse_command(words).error().message, "--label is given more than 100000 times");
}

}  // namespace
}  // namespace blixard::model
