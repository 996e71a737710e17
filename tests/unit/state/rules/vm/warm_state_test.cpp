// Tests snapshots that include memory, and warm starts of VMs from such snapshots.
#include <gmock/gmock.h>

#include <map>
#include <random>
#include <set>
#include <string>
#include <utility>

#include "messages/domain/vm_warm.hpp"
#include "tests/unit/state/live_cluster.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

const std::string disk_hash(32, 'd');
const std::string ram_hash(32, 'r');
const std::string devices_hash(32, 's');

/// Three nodes. The VM `base`, with 2 vCPUs and 128 MiB, runs on node 1.
struct templates : live_cluster {
  templates() {
    for (const std::uint64_t id : {1, 2, 3}) join_node(id);
    create_running("base", 1,
                   "vcpus: 2 memory_bytes: 134217728 disk_bytes: 1048576 copies: 1 watchdog: true");
  }

  pb::Command snapshot_command(const std::string& more = "prepared: true") const {
    auto c = from_text<pb::Command>(
        "image_add { node: 1 image { name: 'base@warm' firmware: FIRMWARE_NONE "
        "files { hash: '" +
        disk_hash +
        "' bytes: 1048576 disk_bytes: 1048576 format: 'raw' } "
        "memory_files { hash: '" +
        ram_hash +
        "' bytes: 134217728 } "
        "memory_files { hash: '" +
        devices_hash +
        "' bytes: 700000 } "
        "source { tenant: 'default' vm: 'base' vm_id: 1 } "
        "memory { vcpus: 2 memory_bytes: 134217728 qemu: '9.2.0' accelerator: 'kvm' "
        "machine { cpu: 'Haswell' address_bits: 39 type: 'pc-q35-7.2' } " +
        more + " } } }");
    return c;
  }
  void take_snapshot(const std::string& more = "prepared: true") {
    ASSERT_EQ(f.run(snapshot_command(more)).message(), "");
  }
  pb::Answer create_clone(const std::string& name, const std::string& spec = {},
                          const std::string& how = {}) {
    return run_text("vm_create { " + how + " spec { name: '" + name + "' image: 'base@warm' " +
                    spec + " } }");
  }
  pb::Answer restore(const std::string& name, const std::string& how = {}) {
    return run_text("snapshot_restore { discard: true vm: '" + name + "' image: 'base@warm' " +
                    how + " }");
  }
  void stop(const std::string& name) {
    f.act(name, pb::VM_STOP);
    f.observe(name, pb::PHASE_STOPPED);
  }
  /// Reports the VM as running, with the result of its warm start. `what` is a pb::WarmReport in
  /// text format.
  void report_warm(const std::string& name, const std::string& what) {
    auto one = running(name);
    *one.mutable_warm() = from_text<pb::WarmReport>(what);
    one.mutable_warm()->set_planned_index(f.vm(name).warm().planned_index());
    f.report(f.vm(name).node(), one);
  }
  /// Returns "none", "planned", "warm", or the reason why the start is cold.
  std::string start_of(const std::string& name) const {
    const auto vm = f.vm(name);
    if (!vm.has_warm()) return "none";
    if (vm.warm().step() == pb::WarmStart::COLD) return vm.warm().reason();
    return should_start_warm(vm) ? "planned" : "warm";
  }
  std::string history(const std::string& name) const {
    std::string out;
    const auto vm = f.vm(name);
    for (const auto& event : vm.events()) out += event.text() + "\n";
    return out;
  }
};

TEST_F(templates, a_clone_inherits_the_sizes_and_devices_of_its_template_and_starts_warm_once) {
  take_snapshot();
  const auto job = create_clone("job").vm();
  EXPECT_EQ(job.spec().vcpus(), 2U);
  EXPECT_EQ(job.spec().memory_bytes(), 128 * MiB);
  EXPECT_TRUE(job.spec().watchdog());
  EXPECT_FALSE(job.spec().has_first_boot()) << "the template has no drive for a first-boot seed";
  EXPECT_EQ(job.machine().cpu(), "Haswell") << "although the nodes have a better CPU model";
  EXPECT_EQ(job.machine().type(), "pc-q35-7.2");
  EXPECT_EQ(job.disks_size(), 1) << "memory files do not become disks";
  EXPECT_EQ(job.warm().ram(), ram_hash);
  EXPECT_EQ(job.warm().devices(), devices_hash);
  EXPECT_FALSE(job.warm().itself());
  f.observe("job", pb::PHASE_STARTING);
  EXPECT_EQ(start_of("job"), "planned");
  report_warm("job", "warm: true");
  EXPECT_THAT(history("job"), HasSubstr("started warm, from the memory of snapshot base@warm"));
  stop("job");
  f.act("job", pb::VM_START);
  EXPECT_EQ(start_of("job"), "warm");
  EXPECT_EQ(f.vm("job").warm().ram(), "");
  auto booted = running("job");
  booted.set_pid(4711);
  f.report(f.vm("job").node(), booted);
  EXPECT_EQ(start_of("job"), "none") << "this start was an ordinary boot";
}

TEST_F(templates, flags_that_conflict_with_the_saved_memory_force_a_cold_start_and_are_named) {
  take_snapshot();
  int number = 0;
  for (const auto& [spec, flags] : std::map<std::string, std::string>{
           {"vcpus: 1 memory_bytes: 268435456", "--vcpus, --memory"},
           {"disk_bytes: 2097152", "--disk"},
           {"cpu: 'host'", "--cpu"},
           {"screen: true", "--screen"},
           {"qemu { append: 'quiet' }", "--append"},
           {"first_boot { user: 'me' }", "--user or --ssh-key"},
           {"first_boot { user_data: '#cloud-config' }", "--user-data"},
           {"first_boot { hostname: 'other' }", "--hostname"}}) {
    const auto name = "job-" + std::to_string(++number);
    ASSERT_EQ(create_clone(name, spec).message(), "") << spec;
    EXPECT_EQ(start_of(name), "the VM differs from the saved one in " + flags);
    EXPECT_THAT(history(name), HasSubstr("starts cold, without the memory of snapshot base@warm"));
  }
  create_clone("same", "vcpus: 2 memory_bytes: 134217728 labels { key: 'a' }");
  EXPECT_EQ(start_of("same"), "planned");
  EXPECT_EQ(create_clone("asked", {}, "cold: true").vm().spec().vcpus(), 2U);
  EXPECT_EQ(start_of("asked"), "--cold was given");
}

TEST_F(templates, a_clone_uses_the_networks_of_its_template_unless_it_names_others) {
  run_text("network_create { name: 'lab' subnet: '10.88.0.0/24' }");
  run_text("network_create { name: 'lan' bridge: 'br0' }");
  create_running("lab", 1,
                 "vcpus: 2 memory_bytes: 134217728 disk_bytes: 1048576 copies: 1 "
                 "nics { network: 'lab' } nics { network: 'lan' }");
  auto snapshot = snapshot_command();
  snapshot.mutable_image_add()->mutable_image()->mutable_source()->set_vm("lab");
  snapshot.mutable_image_add()->mutable_image()->mutable_source()->set_vm_id(f.vm("lab").id());
  snapshot.mutable_image_add()->mutable_image()->set_name("lab@warm");
  ASSERT_EQ(f.run(snapshot).message(), "");
  const auto networks_and_start = [&](const std::string& name, const std::string& nics) {
    auto out =
        run_text("vm_create { spec { name: '" + name + "' image: 'lab@warm' " + nics + " } }")
            .message();
    const auto vm = f.vm(name);
    for (const auto& nic : vm.nics()) out += nic.network() + " ";
    return out + start_of(name);
  };
  EXPECT_EQ(networks_and_start("plain", ""), "lab lan planned");
  EXPECT_EQ(networks_and_start("with-ip", "nics { address: '10.88.0.77' }"), "lab lan planned");
  EXPECT_EQ(f.vm("with-ip").nics(0).address(), "10.88.0.77");
  EXPECT_EQ(networks_and_start("with-mac", R"(nics { mac: '\x00PV123' })"), "lab lan planned");
  EXPECT_EQ(networks_and_start("other", "nics { network: 'default' } nics { network: 'lan' }"),
            "default lan planned");
  EXPECT_EQ(networks_and_start("swapped", "nics { network: 'lan' } nics { network: 'lab' }"),
            "lan lab the VM differs from the saved one in --network");
}

TEST_F(templates, changes_before_the_first_start_force_a_cold_start) {
  take_snapshot();
  for (const char* name : {"grown", "more"}) create_clone(name, "desired: DESIRED_STOPPED");
  ASSERT_EQ(run_text("vm_set { name: 'grown' spec { vcpus: 3 } }").message(), "");
  run_text("disk_create { name: 'data' bytes: 1048576 }");
  ASSERT_EQ(run_text("disk_attach { name: 'data' vm: 'more' }").message(), "");
  for (const char* name : {"grown", "more"}) f.act(name, pb::VM_START);
  EXPECT_THAT(start_of("grown"), HasSubstr("in --vcpus"));
  EXPECT_THAT(start_of("more"), HasSubstr("in its disks"));
}

TEST_F(templates, the_nodes_report_decides_and_a_missing_report_counts_as_cold) {
  take_snapshot();
  for (const char* name : {"told", "silent", "stale"}) create_clone(name);
  report_warm("told", "why { code: WARM_FILE_DAMAGED n: 1 }");
  EXPECT_THAT(start_of("told"), HasSubstr("the memory file was damaged on node 1"));
  report_running("silent");
  EXPECT_EQ(start_of("silent"), "its node did not attempt a warm start");
  auto of_another_plan = running("stale");
  of_another_plan.mutable_warm()->set_warm(true);
  f.report(f.vm("stale").node(), of_another_plan);
  EXPECT_EQ(start_of("stale"), "its node did not attempt a warm start");
}

TEST_F(templates, memory_saved_without_a_guest_agent_can_be_resumed_but_not_cloned) {
  take_snapshot("");
  const auto refused = create_clone("job");
  EXPECT_THAT(refused.message(), HasSubstr("can be resumed, but not cloned"));
  EXPECT_THAT(refused.hint(), HasSubstr("--cold"));
  EXPECT_THAT(refused.hint(), HasSubstr("qemu-guest-agent"));
  ASSERT_EQ(create_clone("job", "watchdog: true desired: DESIRED_STOPPED", "cold: true").message(),
            "");
  run_text("vm_set { name: 'job' spec { labels { key: 'a' } } }");
  ASSERT_EQ(restore("job").message(), "");
  EXPECT_THAT(start_of("job"), HasSubstr("not cloned"));
  stop("base");
  EXPECT_TRUE(restore("base").vm().warm().itself());
  f.act("base", pb::VM_START);
  report_warm("base", "warm: true");
  EXPECT_THAT(history("base"), HasSubstr("continued from the memory of snapshot base@warm"));
}

TEST_F(templates, each_restore_replaces_the_warm_start_plan) {
  take_snapshot();
  stop("base");
  restore("base", "cold: true");
  EXPECT_EQ(start_of("base"), "--cold was given");
  restore("base");
  EXPECT_EQ(start_of("base"), "planned");
  auto plain = snapshot_command();
  auto& image = *plain.mutable_image_add()->mutable_image();
  image.set_name("base@plain");
  image.clear_memory();
  image.clear_memory_files();
  ASSERT_EQ(f.run(plain).message(), "");
  ASSERT_EQ(run_text("snapshot_restore { discard: true vm: 'base' image: 'base@plain' }").message(),
            "");
  EXPECT_EQ(start_of("base"), "none");
}

TEST_F(templates, saved_memory_is_used_only_within_its_tenant) {
  take_snapshot();
  const auto theirs = create_clone("job", "tenant: 'acme'").vm();
  EXPECT_EQ(theirs.warm().step(), pb::WarmStart::COLD);
  EXPECT_THAT(describe::sentence_for(theirs.warm().why()),
              HasSubstr("only VMs of the same tenant may use it"));
  EXPECT_EQ(theirs.warm().ram(), "");
}

TEST_F(templates, clones_prefer_nodes_with_the_files_then_other_compatible_nodes) {
  join_node(2, old_host);
  take_snapshot();
  std::map<std::uint64_t, int> on;
  for (int i = 0; i < 7; ++i) {
    const auto name = "job-" + std::to_string(i);
    const auto node = create_clone(name).vm().node();
    EXPECT_TRUE(i != 0 || node == 1)
        << "node 1 is preferred because it has the files, although it is fuller";
    EXPECT_EQ(start_of(name), "planned");
    ++on[node];
  }
  EXPECT_THAT(on, ElementsAre(std::pair{1, 3}, std::pair{3, 4}));
  EXPECT_EQ(create_clone("last").vm().node(), 2U) << "no other node has free capacity";
  EXPECT_EQ(start_of("last"), "the memory was saved with QEMU 9.2.0, and node 2 has 7.2.0");
  EXPECT_EQ(code_of(create_clone("none", "placement { node: 1 }")), errc::unplaceable);
}

TEST_F(templates, nodes_report_which_memory_files_they_have) {
  take_snapshot();
  run_text("image_files { node: 2 incarnation: 1 here: '" + ram_hash + "' }");
  run_text("image_files { node: 1 incarnation: 1 gone: '" + ram_hash + "' }");
  const auto image = f.ask(from_text<pb::Query>("image_show: 'base@warm'")).images().items(0);
  EXPECT_THAT(image.memory_files(ram_file).nodes(), ElementsAre(2));
  EXPECT_THAT(image.memory_files(devices_file).nodes(), ElementsAre(1));
  EXPECT_THAT(image.files(0).nodes(), ElementsAre(1));
}

TEST_F(templates, a_template_can_be_deleted_once_its_clones_have_started) {
  take_snapshot();
  create_clone("job");
  EXPECT_THAT(run_text("image_delete: 'base@warm'").message(),
              HasSubstr("has yet to start from it"));
  report_warm("job", "warm: true");
  EXPECT_EQ(run_text("image_delete: 'base@warm'").message(), "");
  EXPECT_EQ(f.vm("job").phase(), pb::PHASE_RUNNING);
}

TEST_F(templates, a_memory_snapshot_without_its_files_or_its_vm_is_rejected) {
  auto lacking = snapshot_command();
  lacking.mutable_image_add()->mutable_image()->mutable_memory_files()->RemoveLast();
  EXPECT_THAT(f.run(lacking).message(), HasSubstr("has no files, or unusable ones"));
  auto orphan = snapshot_command();
  orphan.mutable_image_add()->mutable_image()->mutable_source()->set_vm_id(99);
  EXPECT_THAT(f.run(orphan).message(), HasSubstr("was deleted while its memory was being saved"));
  take_snapshot();
  auto other = snapshot_command();
  other.mutable_image_add()->mutable_image()->mutable_memory_files(0)->set_hash(disk_hash);
  EXPECT_EQ(code_of(f.run(other)), errc::already_exists);
}

/// A guest can run and write to its disks before the cluster receives a report, or without any
/// report. Only the VM's own node knows whether that happened.
TEST_F(templates, random_commands_never_plan_a_warm_start_for_disks_written_elsewhere) {
  take_snapshot();
  std::mt19937_64 generator{38};  // NOLINT(cert-msc32-c,cert-msc51-cpp): a fixed seed
  std::map<std::string, std::uint64_t> written_on;  // maps a disk ID to the node that wrote to it
  std::set<std::string> seen;
  for (int turn = 0; turn < 1500; ++turn) {
    const auto name = "job-" + std::to_string(generator() % 3);
    const auto vm = f.vm(name);
    const auto what = generator() % 12;
    const auto id = std::to_string(1'000'000'000'000'000 + turn);
    if (vm.id() == 0) {
      create_clone(name, "copies: 2", "uuid: 'u" + id.substr(1) + "' disk_id: '" + id + "'");
    } else if (what < 3 && vm.node() != 0 && vm.desired() == pb::DESIRED_RUNNING) {
      written_on.try_emplace(vm.disks(0).id(), vm.node());
      if (what == 0) report_warm(name, "warm: true");
    } else if (what == 3 && vm.node() != 0) {
      f.node_down(vm.node(), f.node(vm.node()).incarnation());
      f.place(vm.id(), f.vm(name).generation(), 0);
      join_node(vm.node());
    } else if (what < 6) {
      stop(name);
    } else if (what < 8) {
      if (code_of(restore(name)) == errc::ok) written_on.erase(vm.disks(0).id());
    } else if (what < 11) {
      f.act(name, pb::VM_START);
    } else {
      run_text("vm_move { name: '" + name + "' to: " + std::to_string(1 + generator() % 3) + " }");
    }
    const auto now = f.vm(name);
    seen.insert(start_of(name));
    const auto written = written_on.find(now.disks(0).id());
    if (!should_start_warm(now) || written == written_on.end() || now.node() == 0) continue;
    ASSERT_EQ(now.node(), written->second) << "turn " << turn << "\n" << history(name);
  }
  EXPECT_THAT(seen, ::testing::IsSupersetOf(
                        {"planned", "warm", "its disks may have changed since the snapshot"}));
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

}  // namespace
}  // namespace blixard::state::testing
