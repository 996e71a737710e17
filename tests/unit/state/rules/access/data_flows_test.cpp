// Searches for commands by which an admin of the tenant `lab` obtains the data of the tenant
// `shop`.
//
// The commands come from the table of rules and from the schema (generated_requests.hpp): each is
// tried with each of the shop's names and ids in each of its fields. One command for each distinct
// result then goes into a breadth-first search. Two states count as one if the lab's objects hold
// the same data. An object that refers to the shop's data is a leak, because one more command would
// download it. So sequences of two cover leaks of three commands.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/tables/dry_run.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "tests/unit/state/helpers.hpp"
#include "tests/unit/state/rules/access/generated_requests.hpp"
#include "tests/unit/tier.hpp"

namespace blixard::state {
namespace {

using ::testing::Contains;
using testing::field_path;
using testing::from_text;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

constexpr std::string_view secret_text = "card-numbers";
const std::vector<std::string> object_names{"db", "live", "data", "gone", "new"};

/// Nodes fill these in, from the files that they have, and the leader draws the ids.
const std::set<std::string> not_from_clients{
    "blixard.pb.VmCreate.uuid",        "blixard.pb.VmCreate.disk_id",
    "blixard.pb.VmCreate.decision",    "blixard.pb.Image.files",
    "blixard.pb.Image.memory_files",   "blixard.pb.Image.source",
    "blixard.pb.BackupReturn.task",    "blixard.pb.BackupReturn.Replacement.snapshot",
    "blixard.pb.BackupReturn.tried_on"};

/// Returns a hash or an id that shows whose it is.
std::string padded_id(std::string text, std::size_t bytes = 32) {
  text.resize(bytes, '.');
  return text;
}

std::string image_file_text(const std::string& id) {
  return "files { hash: '" + padded_id(id) + "' disk_id: '" + padded_id(id, 16) +
         "' disk_bytes: 1048576 format: 'raw' } ";
}

/// What a tenant's objects refer to, as "OBJECT REFERENCE", and what else decides about commands.
struct holdings {
  std::set<std::pair<std::string, std::string>> references;
  std::string rest;

  void add(const std::string& object, const std::string& reference) {
    if (!reference.empty()) references.emplace(object, reference);
  }
  void add(const std::string& object, const pb::Disk& disk) {
    rest += object + ":" + disk.name() + " ";
    for (const auto* id : {&disk.id(), &disk.base(), &disk.undone_from()}) add(object, *id);
    if (disk.has_former()) add(object, disk.former());
  }
  void add(const std::string& object, const pb::Vm& vm) {
    rest += object + std::to_string(vm.desired()) + " ";
    const auto& warm = vm.warm();
    for (const auto* id : {&vm.uuid(), &warm.ram(), &warm.devices()}) add(object, *id);
    for (const auto& medium : vm.media()) add(object, medium.hash());
    for (const auto& disk : vm.disks()) add(object, disk);
    if (vm.SerializeAsString().find(secret_text) != std::string::npos)
      add(object, std::string{secret_text});
  }
};

/// Returns the file from which the VM's disk would be created again if it were lost.
std::string base_after_a_loss(const machine::tables& t, pb::Vm vm) {
  if (vm.spec().image().empty() || vm.disks().empty()) return {};
  vm.mutable_disks(0)->clear_format();
  vm.mutable_disks(0)->set_base("deleted");
  replace_missing_bases(command_context{*scratch_tables(t)}, vm);
  return vm.disks(0).base();
}

holdings holdings_of(const machine::tables& t, std::string_view tenant) {
  holdings out;
  t.vms_and_nodes.vms().for_each([&](const vm_item& i) {
    if (i.vm->spec().tenant() != tenant) return;
    out.add("vm " + i.vm->spec().name(), *i.vm);
    out.add("vm " + i.vm->spec().name(), base_after_a_loss(t, *i.vm));
  });
  t.vms_and_nodes.detached_disks().items().for_each([&](const auto& i) {
    if (i.message->key().starts_with(tenant)) out.add("disk", i.message->disk());
  });
  std::get<trash_table>(t.all).items().for_each([&](const auto& i) {
    if (i.message->vm().spec().tenant() == tenant) out.add("trash", i.message->vm());
  });
  std::get<image_table>(t.all).items().for_each([&](const auto& i) {
    if (tenant_of(*i.message) != tenant && tenant_of(*i.message) != everywhere) return;
    out.rest += "image:" + i.message->name() + " ";
    for (const auto* files : {&i.message->files(), &i.message->memory_files()})
      for (const auto& file : *files) out.add("image", file.hash());
  });
  return out;
}

/// Two tenants with the same kinds of objects, and the user `ann`, who is an admin of the lab.
class shop_and_lab {
 public:
  /// `role` is the rest of the pb::AccessSet that gives her a further role, or empty.
  shop_and_lab(std::uint32_t level, const std::string& role) {
    for (const std::uint64_t id : {1, 2}) {
      auto node = testing::fixture::node_of(id, 64, 64 * testing::GiB);
      node.set_level(limits::level);
      node.set_disk(id);
      EXPECT_EQ(f_.register_node(node).message(), "");
    }
    must("cluster_level { level: " + std::to_string(level) + " }");
    must("access_set { name: '*' }");
    must("access_set { name: 'ann' tenant: 'lab' role: ROLE_ADMIN }");
    if (!role.empty()) must("access_set { name: 'ann' " + role + " }");
    must("image_add { node: 1 image { name: 'debian' " + image_file_text("shared") + "} }");
    furnish("shop", std::string{secret_text});
    furnish("lab", "public");
    must("node_files { node: 2 incarnation: 1 kept { id: '" + padded_id("shop-left", 16) +
         "' vm: 'old' tenant: 'shop' disk: true } }");
    task_ =
        must("task_begin { task { kind: RESTORE tenant: 'lab' node: 1 incarnation: 1 } }").index();

    secrets_ = {padded_id("shop-left", 16)};
    for (const auto& [object, reference] : holdings_of(tables(), "shop").references)
      if (reference != padded_id("shared")) secrets_.insert(reference);
    values_.names = {"shop",    "shop/db", "shop/data", "shop/db@nightly", "shop-gold",
                     "shop-cd", "nightly", "debian",    "lab-cd",          "lab/db@nightly",
                     "db",      "other",   "gold"};
    for (const auto& id : secrets_)
      if (id.size() == 16 || id.size() == 32) values_.ids.push_back(id);
    values_.numbers = {f_.sm.vm("shop", "db")->id(), deleted_id_};
  }

  [[nodiscard]] const machine& state() const { return f_.sm; }
  [[nodiscard]] const machine::tables& tables() const { return f_.sm.contents(); }
  [[nodiscard]] const testing::field_values& values() const { return values_; }
  [[nodiscard]] bool is_secret(const std::string& reference) const {
    return secrets_.contains(reference);
  }

  /// Returns what a command needs to be accepted, besides the name of its object.
  [[nodiscard]] pb::Command plain_command(int field) const {
    const auto file = image_file_text("upload");
    const std::string ids =
        "uuid: '" + padded_id("new-vm", 16) + "' disk_id: '" + padded_id("new-disk", 16) + "' ";
    const std::vector<std::string> presets{
        "vm_create { " + ids + "spec { disk_bytes: 1048576 } }",
        "image_add { node: 1 image { " + file + "} }",
        "backup_return { adopts: true task: " + std::to_string(task_) + " image { " + file +
            "} create { " + ids + "spec { disk_bytes: 1048576 } restored {} } }",
        "snapshot_restore { force: true discard: true }",
        "disk_create { bytes: 1048576 }",
        "disk_attach { vm: 'db' }",
        "image_delete: 'gold' tenant: 'lab'",
        "disk_undo { new_name: 'undone' set: 1 }"};
    pb::Command out;
    for (const auto& text : presets)
      if (const auto one = from_text<pb::Command>(text); one.op_case() == field) out = one;
    out.mutable_who()->set_name("ann");
    out.set_time_ms(f_.clock_ms);
    return out;
  }

 private:
  pb::Answer must(const std::string& text) {
    auto c = from_text<pb::Command>(text);
    c.mutable_who()->set_node(1);
    auto answer = f_.run(c);
    EXPECT_EQ(answer.message(), "") << text;
    return answer;
  }

  void furnish(const std::string& tenant, const std::string& user_data) {
    const auto of = " tenant: '" + tenant + "' ";
    const auto create = [&](const std::string& name, const std::string& desired) {
      return must("vm_create { uuid: '" + padded_id(tenant + "-vm-" + name, 16) + "' disk_id: '" +
                  padded_id(tenant + "-disk-" + name, 16) + "' spec { name: '" + name + "'" + of +
                  "disk_bytes: 1048576 desired: DESIRED_" + desired + " first_boot { user_data: '" +
                  user_data + "' password_hash: '$6$" + user_data + "' } } }")
          .vm()
          .id();
    };
    const auto db = create("db", "STOPPED");
    create("live", "RUNNING");
    const auto gone = create("gone", "STOPPED");
    if (tenant == "shop") deleted_id_ = gone;
    must("vm_action { name: 'gone'" + of + "action: VM_DELETE }");
    must("disk_create { name: 'data'" + of + "bytes: 1048576 }");
    must("image_add { node: 1 image { name: '" + tenant + "-gold'" + of +
         image_file_text(tenant + "-gold") + "} }");
    if (f_.sm.inventory()->level >= tenant_names_level || tenant == "shop")
      must("image_add { node: 1 image { name: 'gold'" + of + image_file_text(tenant + "-namesake") +
           "} }");
    must("image_add { node: 1 image { name: '" + tenant + "-cd'" + of + "cd {} " +
         image_file_text(tenant + "-cd") + "} }");
    must("image_add { node: 1 image { name: '" + tenant + "/db@nightly' " +
         image_file_text(tenant + "-snapshot") + "memory_files { hash: '" +
         padded_id(tenant + "-ram") + "' bytes: 134217728 } memory_files { hash: '" +
         padded_id(tenant + "-devices") + "' bytes: 1 } source {" + of + "vm: 'db' vm_id: " +
         std::to_string(db) + " } memory { vcpus: 1 memory_bytes: 134217728 prepared: true } } }");
  }

  testing::fixture f_;
  std::uint64_t task_ = 0;
  std::uint64_t deleted_id_ = 0;
  std::set<std::string> secrets_;
  testing::field_values values_;
};

class leak_search {
 public:
  explicit leak_search(const shop_and_lab& world) : world_(world) {}

  void run(int commands_max) {
    const visit start{scratch_tables(world_.tables()), holdings_of(world_.tables(), "lab"), {}};
    const auto& operations = *pb::Command::descriptor()->FindOneofByName("op");
    for (int i = 0; i < operations.field_count(); ++i) try_operation(start, operations.field(i));
    for (int length = 1; length < commands_max && leaks.empty(); ++length)
      for (const auto& from : std::exchange(reached_, {}))
        for (const auto& command : distinct_) try_from(from, command);
  }

  std::vector<std::string> leaks;    // each is a sequence of commands
  std::set<std::string> undeclared;  // the commands that move data but declare data_flow::none
  std::set<std::string> accepted;    // the commands that have changed what the lab holds

 private:
  struct visit {
    std::shared_ptr<machine::tables> tables;
    holdings lab;
    std::string route;
  };

  void try_operation(const visit& start, const testing::field_descriptor* operation) {
    if (&rule_of_command(operation->number())->needs == &needs::nodes_only ||
        &rule_of_command(operation->number())->needs ==
            static_cast<void (*)(const machine::tables&, const pb::Command&, permission_check&)>(
                &needs::checked_by_authenticator))
      return;
    std::vector<field_path> leaves;
    testing::add_leaves({operation}, not_from_clients, leaves);
    if (leaves.empty()) return;
    std::set<std::string> results;
    const auto try_first = [&](const pb::Command& command) {
      const auto [code, result] = try_from(start, command);
      if (code != errc::invalid_argument && results.insert(result).second)
        distinct_.push_back(command);
      return code;
    };
    for (const char* tenant : {"lab", "shop"}) {
      std::vector<pb::Command> all;
      std::vector<pb::Command> working;
      for (const auto& name : object_names) {
        auto plain = world_.plain_command(operation->number());
        testing::name_object(plain, leaves, tenant, name);
        const auto code = try_first(plain);
        if (code != errc::permission_denied || all.empty()) all.push_back(plain);
        if (code == errc::ok && (name != "gone" || working.empty())) working.push_back(plain);
      }
      // For the shop, only a flag could change the answer.
      const auto values = tenant[0] == 'l' ? world_.values() : testing::field_values{};
      for (const auto& plain : working.empty() ? all : working)
        for (const auto& path : leaves)
          for (auto& command : testing::variations_of(plain, path, values)) {
            if (command.has_vm_set() && path.size() > 2 && path[1]->name() == "spec")
              command.mutable_vm_set()->add_fields(static_cast<std::uint32_t>(path[2]->number()));
            try_first(command);
          }
    }
  }

  /// Returns the command's error code, and a text that is equal for results of the same kind.
  std::pair<errc, std::string> try_from(const visit& from, const pb::Command& command) {
    std::shared_ptr tables = scratch_tables(*from.tables);
    const auto answer = try_command(*tables, command);
    const auto route = [&] { return from.route + command.ShortDebugString() + "\n"; };
    const auto code = testing::code_of(answer);
    if (answer.SerializeAsString().find(secret_text) != std::string::npos) leaks.push_back(route());
    if (code != errc::ok) return {code, code == errc::permission_denied ? "" : answer.message()};

    auto lab = holdings_of(*tables, "lab");
    const auto& name = pb::Command::descriptor()->FindFieldByNumber(command.op_case())->name();
    auto summary = lab.rest;
    bool has_leaked = tables->permissions_of(command.who()).changes("shop");
    for (const auto& held : lab.references) {
      const auto is_same = [&held](const auto& had) { return had.second == held.second; };
      const bool existed = std::ranges::any_of(from.lab.references, is_same);
      has_leaked = has_leaked || world_.is_secret(held.second);
      if (existed) summary += held.first + held.second;
      if (existed && !from.lab.references.contains(held) &&
          rule_of_command(command.op_case())->flow == data_flow::none)
        undeclared.insert(name);
    }
    if (summary != unchanged_summary(from)) accepted.insert(name);
    if (has_leaked)
      leaks.push_back(route());
    else if (seen_.insert(summary).second)
      reached_.push_back({std::move(tables), std::move(lab), route()});
    return {code, summary};
  }

  static std::string unchanged_summary(const visit& from) {
    auto out = from.lab.rest;
    for (const auto& [object, reference] : from.lab.references) out += object + reference;
    return out;
  }

  const shop_and_lab& world_;
  std::vector<pb::Command> distinct_;
  std::vector<visit> reached_;
  std::set<std::string> seen_;
};

const std::string viewer_of_shop = "tenant: 'shop' role: ROLE_VIEWER";
const std::string auditor_of_all = "tenant: '*' role: ROLE_VIEWER audits: true";

std::vector<std::string> roles_that_may_not_read() {
  if (is_quick_tier()) return {auditor_of_all};  // sees the most
  return {auditor_of_all, viewer_of_shop, ""};
}

TEST(data_flows, no_commands_give_a_tenants_data_to_a_role_that_may_not_read_it) {
  for (const auto& role : roles_that_may_not_read()) {
    const shop_and_lab world{limits::level, role};
    leak_search search{world};
    search.run(2);
    EXPECT_THAT(search.leaks, IsEmpty()) << role;
    EXPECT_THAT(search.undeclared, IsEmpty());
    EXPECT_THAT(search.accepted,
                ::testing::IsSupersetOf({"vm_create", "vm_set", "vm_action", "vm_rename",
                                         "vm_undelete", "snapshot_restore", "backup_return",
                                         "image_add", "disk_attach", "disk_create"}));
  }
}

/// Logs from before that level must replay as they were applied, so its rules still have the fault.
TEST(data_flows, the_search_finds_the_leaks_of_the_earlier_rules) {
  const shop_and_lab world{data_flows_level - 1, viewer_of_shop};
  leak_search search{world};
  search.run(1);
  const auto route = [](const char* command, const char* source) {
    return Contains(::testing::AllOf(HasSubstr(command), HasSubstr(source)));
  };
  EXPECT_THAT(search.leaks, route("vm_create", "image: \"shop/db@nightly\""));
  EXPECT_THAT(search.leaks, route("vm_create", "cdroms: \"shop-cd\""));
  EXPECT_THAT(search.leaks, route("snapshot_restore", "image: \"shop/db@nightly\""));
  EXPECT_THAT(search.leaks, route("backup_return", "image: \"shop-gold\""));
}

/// Returns the queries that the state answers, and whose answers have the shop's user data.
std::set<std::string> queries_with_the_secret(const shop_and_lab& world) {
  std::set<std::string> out;
  const auto& operations = *pb::Query::descriptor()->FindOneofByName("q");
  for (int i = 0; i < operations.field_count(); ++i) {
    const auto* operation = operations.field(i);
    if (rule_of_query(operation->number()) == nullptr) continue;
    std::vector<field_path> leaves;
    testing::add_leaves({operation}, {}, leaves);
    pb::Query plain;
    plain.mutable_who()->set_name("ann");
    if (operation->message_type() != nullptr)
      plain.GetReflection()->MutableMessage(&plain, operation);
    std::vector<pb::Query> queries{plain};
    for (const auto& name : object_names)
      testing::name_object(queries.emplace_back(plain), leaves, "shop", name);
    for (const auto& path : leaves)
      for (auto& query : testing::variations_of(plain, path, world.values()))
        queries.push_back(std::move(query));
    for (const auto& query : queries)
      if (!world.state().refusal_of(query) &&
          world.state().answer(query).SerializeAsString().find(secret_text) != std::string::npos)
        out.insert(operation->name());
  }
  return out;
}

TEST(data_flows, only_operators_find_user_data_in_answers_or_may_read_files) {
  const auto readable_files = [](const shop_and_lab& world) {
    return std::ranges::count_if(world.values().ids, [&](const std::string& hash) {
      pb::Query query;
      query.mutable_who()->set_name("ann");
      query.mutable_file_read()->set_hash(hash);
      return hash.size() == 32 && !world.state().refusal_of(query, needs::file_read);
    });
  };
  for (const auto& role : {auditor_of_all, viewer_of_shop}) {
    const shop_and_lab world{limits::level, role};
    EXPECT_THAT(queries_with_the_secret(world), IsEmpty());
    EXPECT_EQ(readable_files(world), 0);
  }
  const shop_and_lab world{limits::level, "tenant: 'shop' role: ROLE_OPERATOR"};
  EXPECT_THAT(queries_with_the_secret(world), Contains("vm_show"));
  EXPECT_GT(readable_files(world), 0);
}

}  // namespace
}  // namespace blixard::state
