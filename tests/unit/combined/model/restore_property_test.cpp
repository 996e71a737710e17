// Whatever ran can be restored on the same hardware. A random cluster with pools that are 80 % full
// loses a VM, a drive or everything, and gets the manual's commands. Then its export and its disks
// are as at the backup, what ran runs, and it has no false problems. Every difference is on the
// manual's list, and the command has reported it.
//
// RESTORE_SEEDS sets the number of clusters for each kind of loss.
#include <gmock/gmock.h>

#include <cstdlib>
#include <fstream>
#include <sstream>

#include "runtime/base/text/hex.hpp"
#include "tests/unit/combined/model/backed_up_cluster.hpp"
#include "tests/unit/combined/model/stack_generator.hpp"

namespace blixard::model {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

/// Keys and values by object, such as "vms/web".
using described_objects = std::map<std::string, std::map<std::string, std::string>>;

/// Returns the export, with the defaults, secrets, identity, stack and phase of each VM.
described_objects describe_cluster(backed_up_cluster& c) {
  described_objects out;
  std::istringstream lines{c.stack("export")};
  std::array<std::string, 3> path;  // section, object, key
  for (std::string line; std::getline(lines, line);) {
    const auto indent = line.find_first_not_of(' ');
    if (indent == std::string::npos || line[0] == '#') continue;
    if (indent <= 4 && line[indent] != '-')
      path[indent / 2] = line.substr(indent, line.find(':') - indent);
    if (indent == 2) out[path[0] + "/" + path[1]]["exists"] = "yes";
    if (indent >= 4) out[path[0] + "/" + path[1]][path[2]] += line;
  }
  for (const auto& vm : c.f.sm.vms_after({}, SIZE_MAX)) {
    auto& keys = out["vms/" + vm->spec().name()];
    for (const auto& [key, values] : cli::settings_of(*vm))
      if (key != "ip" && key != "mac" && key != "backend") keys[key] = json(values).dump();
    keys.emplace("restart", R"(["on-failure"])");  // --on-exit has another default
    keys["identity"] = hex_encode(vm->uuid()) + (vm->has_4k_blocks() ? " 4k" : "");
    keys["phase"] = pb::Phase_Name(vm->phase());
    keys["stack"] = vm->meta().stack();
  }
  for (const auto& vm : c.subjects())
    for (const auto& disk : vm.disks())
      if (const auto& stack = disk.meta().stack(); !stack.empty())
        out["disks/" + (disk.name().empty() ? vm.spec().name() : disk.name())]["stack"] = stack;
  return out;
}

std::string listed_differences() {
  std::ostringstream page;
  page << std::ifstream{RESTORE_PAGE}.rdbuf();
  const auto text = page.str().substr(page.str().find("## What can differ afterwards"));
  return text.substr(0, text.find("\n## "));
}

class restore_scenario {
 public:
  restore_scenario(stack_generator& stacks, unsigned seed) : random_(seed) {
    auto stack = stacks.generate(random_);
    history = "seed " + std::to_string(seed) + ": " + stack.dump() + "\n";
    EXPECT_THAT(c.stack("apply", stack.dump()), Not(HasSubstr("error")));
    while (created_ < 6) create_vm();
    change(10);
  }

  /// Runs that many random commands. The cluster may refuse some.
  void change(int count, bool may_delete = false) {
    while (count-- > 0) {
      const auto vm = any_vm_with_data();
      const auto disk = "d" + std::to_string(random_() % 4);
      const auto settings = vm_settings();
      switch (random_() % 11) {
        case 0:
          try_to(c.f.vm(vm).desired() == pb::DESIRED_STOPPED ? "vm start " + vm : "vm stop " + vm);
          break;
        case 1:
        case 2:
          try_to("disk create " + disk + " --size 1G" + any_pool());
          try_to("disk attach " + disk + " " + vm);
          break;
        case 3:
          try_to("disk detach " + disk);
          break;
        case 4:
          try_to("disk set " + any_of({disk, vm}) +
                 any_of({" --size 5G", " --iops 500", " --protection on"}));
          break;
        case 5:
          try_to("vm rename " + vm + " renamed" + std::to_string(++created_));
          break;
        case 6:
          create_vm();
          break;
        case 7:
          if (may_delete) try_to("vm delete " + vm + " --now");
          break;
        default:
          try_to("vm set " + vm + typed(settings[random_() % settings.size()]));
      }
    }
  }

  std::string any_vm_with_data() {
    std::vector<std::string> names;
    for (const auto& vm : c.f.sm.vms_after({}, SIZE_MAX))
      if (backed_up_cluster::has_data(*vm)) names.push_back(vm->spec().name());
    return any_of(names);
  }
  std::string any_of(const std::vector<std::string>& all) { return all.at(random_() % all.size()); }

  void try_to(const std::string& line) {
    if (c.type(line).error() != 0) return;
    history += line + "\n";
    c.come_to_rest();
  }

  void expect_as_now() {
    c.shrink_pools();
    expected = describe_cluster(c);
    contents = c.contents();
    problems_ = c.problems();
  }

  void restore(const std::string& line) {
    const auto before = c.f.sm.applied_index();
    EXPECT_THAT(c.stack(line + " --dry-run"), Not(HasSubstr("error")));
    EXPECT_EQ(c.f.sm.applied_index(), before);
    const auto printed = c.run(line);
    EXPECT_THAT(printed, Not(HasSubstr("error")));
    report += printed;
  }

  void check() {
    auto actual = describe_cluster(c);
    for (const auto& [object, keys] : actual) expected[object];
    for (auto& [object, keys] : expected) {
      for (const auto& [key, value] : actual[object]) keys[key];
      for (const auto& [key, value] : keys)
        if (!is_excused(object, key)) {
          EXPECT_EQ(actual[object][key], value) << object << " " << key;
        }
    }
    auto now = c.contents();
    for (const auto& [disk, content] : contents) EXPECT_EQ(now[disk], content) << disk;
    for (const auto found = c.problems(); const auto& [key, one] : found.all) {
      if (problems_.all.contains(key) || found.unlisted.contains(key)) continue;
      const bool is_true =
          (has_lost_site && (one.kind() == "image.lost" || one.kind() == "policy.broken" ||
                             one.kind().starts_with("backup."))) ||
          without_backup.contains(one.name()) ||
          one.kind() == "backup.missing";  // the model takes its backups without a policy
      EXPECT_TRUE(is_true) << one.kind() << ": " << one.text();
    }
  }

  backed_up_cluster c;
  std::string history;
  std::string report;
  described_objects expected;
  std::map<std::string, std::string> contents;
  std::set<std::string> without_backup;  // the VMs and disks whose data is lost for good
  bool has_lost_site = false;

 private:
  std::string any_pool() { return any_of({"", " --pool word"}); }

  /// Unlike the stack's VMs, these always have a disk that can be backed up.
  void create_vm() {
    const auto settings = vm_settings();
    const auto& setting = settings[random_() % settings.size()];
    const auto name = "f" + std::to_string(++created_);
    auto plain = "vm create " + name + any_of({" --disk 1G", " --disk 2G", " --disk 4G"});
    plain += any_pool();
    plain += any_of({"", "", " --replicas 1"});
    if (setting.backend != backend_rule::selects_process && setting.parser != syntax::host_file)
      try_to(plain + " " + example_of(setting).context + typed(setting));
    try_to(plain);
  }

  /// Returns true if the manual allows the key to differ, and the command has said that it does.
  [[nodiscard]] bool is_excused(const std::string& object, const std::string& key) const {
    static const std::map<std::string, std::string> reported_as{
        {"node", "was pinned"},
        {"port", "without its forwarded port"},
        {"cdrom", "without its CD"},
        {"ttl", "--ttl"},
        {"on_exit", "--on-exit"}};
    static const auto manual = listed_differences();
    const auto name = object.substr(object.find('/') + 1);
    const auto is_reported = [&](const std::string& words) {
      std::istringstream lines{report};
      for (std::string line; std::getline(lines, line);)
        if (line.find(words) != std::string::npos &&
            (line.find(name) != std::string::npos || line.starts_with("the backup")))
          return true;
      return false;
    };
    if (object.starts_with("disks/") && (key == "vm" || key == "replicas" || key == "protection"))
      return is_reported("because the backup lacks it");
    if (without_backup.contains(name) && key == "phase")
      return is_reported("former cluster") || is_reported("its disk is on");
    return reported_as.contains(key) && manual.find("`" + key + "`") != std::string::npos &&
           is_reported(reported_as.at(key));
  }

  std::mt19937 random_;
  int created_ = 0;
  state::problem_list problems_;
};

void for_each_cluster(const std::function<void(restore_scenario&)>& lose_and_restore) {
  const char* given = std::getenv("RESTORE_SEEDS");
  const char* tier = std::getenv("TEST_TIER");
  const bool is_full = tier != nullptr && std::string_view{tier} == "full";
  const auto seeds = given != nullptr ? std::stoul(given) : is_full ? 150 : 6;
  stack_generator stacks;
  int restores = 0;
  for (unsigned seed = 1; seed <= seeds; ++seed) {
    const auto& result = *::testing::UnitTest::GetInstance()->current_test_info()->result();
    const auto failures = result.total_part_count();
    restore_scenario s{stacks, seed};
    lose_and_restore(s);
    s.check();
    EXPECT_EQ(result.total_part_count(), failures) << s.history << s.report;
    restores += s.c.restores;
  }
  EXPECT_GT(restores, 0);
}

TEST(restore_property, a_deleted_vm_returns_as_it_was) {
  for_each_cluster([](restore_scenario& s) {
    s.c.back_up();
    s.expect_as_now();
    const auto vm = s.c.f.vm(s.any_vm_with_data());
    const auto& name = vm.spec().name();
    s.try_to("vm set " + name + " --protection off");
    s.try_to("vm delete " + name + " --now");
    for (const auto& disk : vm.disks()) {
      s.try_to("disk set " + disk.name() + " --protection off");
      s.try_to("disk delete " + disk.name());
    }
    s.restore("backup restore --vm " + name +
              (vm.desired() == pb::DESIRED_STOPPED ? " --stopped" : ""));
  });
}

/// Protection applies here, so it is lifted for the restore.
void restore_lost_disks(restore_scenario& s, const std::string& name) {
  const auto vm = s.c.f.vm(name);
  if (vm.id() == 0) {
    s.try_to("disk set " + name + " --protection off");
    s.try_to("disk delete " + name);
    return s.restore("backup restore --vm " + name);
  }
  const auto set_protection = [&](const std::string& to) {
    if (vm.spec().is_protected()) s.try_to("vm set " + name + " --protection " + to);
    for (const auto& disk : vm.disks())
      if (disk.is_protected()) s.try_to("disk set " + disk.name() + " --protection " + to);
  };
  set_protection("off");
  s.try_to("vm stop " + name + " --force");
  s.restore("backup restore --replace --accept-loss --vm " + name +
            (vm.desired() == pb::DESIRED_STOPPED ? " --stopped" : ""));
  set_protection("on");
}

TEST(restore_property, the_disks_of_a_lost_drive_return) {
  for_each_cluster([](restore_scenario& s) {
    s.c.back_up();
    s.expect_as_now();
    auto lost = s.c.f.vm(s.any_vm_with_data()).disks(0);
    for (const auto& vm : s.c.subjects())
      for (const auto& disk : vm.disks())
        if (disk.copies_size() == 1) lost = disk;
    s.c.lose_drive(lost.copies(0).node(), lost.pool());
    for (const auto found = s.c.problems(); const auto& [key, one] : found.all)
      if (one.kind() == "disk.lost") restore_lost_disks(s, one.name());
  });
}

/// The first command fails after two VMs, and the third finds nothing to do.
void lose_and_restore_site(restore_scenario& s) {
  s.has_lost_site = true;
  for (const auto& vm : s.c.subjects())
    for (const auto& disk : vm.disks())
      for (const auto& name : {vm.spec().name(), disk.name()})
        if (!disk.copies().empty() && !name.empty() && !s.contents.contains(name))
          s.without_backup.insert(name);
  s.c.lose_site();
  // `blixard restore` names these.
  for (const auto& vm : s.c.subjects())
    for (const auto shown = s.c.f.vm(vm.spec().name()); const auto& event : shown.events())
      if (event.why().code() == pb::Why::JOB_LIFTED)
        s.report += vm.spec().name() + " " + event.text() + "\n";
  if (s.any_of({"whole", "interrupted"}) == "interrupted") {
    s.c.restores_left = 2;
    s.report += s.c.run(restore_site);
  }
  s.c.restores_left = -1;
  s.restore(restore_site);
  const auto restores = s.c.restores;
  EXPECT_THAT(s.c.run(restore_site), Not(HasSubstr("error")));
  EXPECT_EQ(s.c.restores, restores);
}

TEST(restore_property, a_site_returns_as_its_newer_backups_describe_it) {
  for_each_cluster([](restore_scenario& s) {
    s.c.save_state();
    s.history += "(the state is saved)\n";
    auto saved = describe_cluster(s.c);
    s.change(10);
    s.c.back_up();
    s.expect_as_now();
    for (auto& [object, keys] : s.expected)  // only the state describes a disk without a backup
      if (object.starts_with("disks/") && !s.contents.contains(object.substr(object.find('/') + 1)))
        keys = saved[object];
    lose_and_restore_site(s);
  });
}

TEST(restore_property, a_site_returns_as_its_newer_state_describes_it) {
  for_each_cluster([](restore_scenario& s) {
    s.c.back_up();
    s.history += "(the VMs are backed up)\n";
    s.change(10, true);
    s.expect_as_now();
    s.c.save_state();
    lose_and_restore_site(s);
  });
}

}  // namespace
}  // namespace blixard::model
