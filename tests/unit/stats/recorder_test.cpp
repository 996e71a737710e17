// Tests the VM statistics that a node reports, both in answers to queries and on /metrics/vms.
#include "runtime/stats/recorder.hpp"

#include <gmock/gmock.h>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/system.hpp"
#include "runtime/stats/exposition.hpp"
#include "tests/unit/stats/fake_proc.hpp"

namespace blixard::stats {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::IsNan;
using ::testing::Not;

pb::GuestFileSystem file_system(const std::string& mount, std::uint64_t used, std::uint64_t size) {
  pb::GuestFileSystem out;
  out.set_mount(mount);
  out.set_used_bytes(used);
  out.set_size_bytes(size);
  return out;
}

struct recorder_test : ::testing::Test {
  test::fake_proc proc;
  recorder node{proc.path(), proc.path()};
  moment now{1'000'000, 0};

  /// Starts tracking a running VM. Its PID is the same as its ID.
  std::shared_ptr<pb::Vm> run(int id, const std::string& tenant, const std::string& name) {
    auto vm = std::make_shared<pb::Vm>();
    vm->set_id(static_cast<std::uint64_t>(id));
    vm->set_phase(pb::PHASE_RUNNING);
    vm->mutable_spec()->set_tenant(tenant);
    vm->mutable_spec()->set_name(name);
    vm->mutable_spec()->set_vcpus(2);
    vm->mutable_spec()->set_memory_bytes(512 << 20);
    proc.process(id, {});
    node.track(vm, source{.pid = vm->id(), .pid_start = 77});
    return vm;
  }
  void measure_after(std::uint64_t ms) {
    now.steady_ms += ms;
    node.measure(now);
  }
  [[nodiscard]] pb::TopItems top(std::uint32_t limit, const std::string& tenant = {},
                                 std::string_view hidden = {}) const {
    pb::Top wanted;
    wanted.set_limit(limit);
    wanted.set_tenant(tenant);
    return node.top(
        wanted, [hidden](std::string_view one) { return one != hidden; }, now);
  }
  static std::vector<std::string> names(const pb::TopItems& items) {
    std::vector<std::string> out;
    for (const auto& vm : items.vms()) out.push_back(vm.name());
    return out;
  }
};

TEST_F(recorder_test, top_lists_the_busiest_running_vms_that_the_caller_may_see) {
  run(1, "shop", "idle");
  run(2, "shop", "busy");
  run(3, "crm", "busiest");
  node.track(run(4, "shop", "stopped"), std::nullopt);
  measure_after(0);
  run(5, "shop", "a-new-one");
  proc.process(2, {.cpu_seconds = 4, .written_bytes = 500});
  proc.process(3, {.cpu_seconds = 8, .written_bytes = 1000});
  measure_after(5000);
  EXPECT_THAT(names(top(10)), ElementsAre("busiest", "busy", "idle", "a-new-one"));
  EXPECT_EQ(now_of(top(10).vms(0), pb::Figure::CPU), 1.6);
  EXPECT_THAT(names(top(10, "crm")), ElementsAre("busiest"));
  EXPECT_THAT(names(top(10, "crm", "crm")), IsEmpty());
  EXPECT_THAT(names(top(1, {}, "crm")), ElementsAre("busy"));
  EXPECT_TRUE(top(3).truncated());
  EXPECT_FALSE(top(3, {}, "crm").truncated()) << "truncation must not reveal hidden VMs";
  const auto host = top(0).nodes(0);
  EXPECT_EQ(host.vms(), 4U);
  EXPECT_EQ(now_of(host, pb::Figure::DISK_WRITE), 300);
  EXPECT_THAT(now_of(host, pb::Figure::NETWORK_IN), IsNan());
}

TEST_F(recorder_test, history_survives_a_stop_and_is_deleted_with_the_vm) {
  const auto vm = run(1, "shop", "db");
  proc.process(1, {.mebibytes = 7});
  measure_after(0);
  node.track(vm, std::nullopt);
  measure_after(120'000);
  const auto got = node.of(*vm, now);
  ASSERT_EQ(got.figures_size(), 1);
  EXPECT_FALSE(got.figures(0).has_now());
  EXPECT_EQ(got.figures(0).hour().values(57), 7 << 20);
  EXPECT_THAT(got.figures(0).hour().values(59), IsNan());
  vm->set_desired(pb::DESIRED_DELETED);
  node.forget(vm_id{1}, now);
  EXPECT_THAT(node.of(*vm, now).figures(), IsEmpty());
  EXPECT_TRUE(node.all(now).empty());
}

TEST_F(recorder_test, history_is_kept_for_a_day_after_the_vm_has_left_and_across_a_restart) {
  const auto vm = run(1, "shop", "db");
  proc.process(1, {.mebibytes = 7});
  now = {1'201'000, 1'700'000'000'000};  // at the start of a step of both series
  measure_after(0);
  node.forget(vm_id{1}, now);
  node.save(now);

  recorder restarted{proc.path(), proc.path()};
  restarted.load();
  const moment after_reboot{5000, now.unix_ms + 200'000};
  const auto got = restarted.of(*vm, after_reboot);
  ASSERT_EQ(got.figures_size(), 1);
  EXPECT_EQ(got.figures(0).hour().values(56), 7 << 20);
  EXPECT_THAT(got.figures(0).hour().values(59), IsNan());
  EXPECT_THAT(restarted.of(*vm, {5000, now.unix_ms + 90'000'000}).figures(), IsEmpty());
}

TEST_F(recorder_test, a_damaged_history_file_is_ignored) {
  ASSERT_TRUE(write_file(proc.path() + "/statistics", "\x0a\x7fshort", false));
  node.load();
  EXPECT_THAT(node.of(*run(1, "shop", "db"), now).figures(), IsEmpty());
}

TEST_F(recorder_test, only_a_query_for_no_vms_gets_the_hosts_history) {
  run(1, "shop", "db");
  measure_after(0);
  proc.process(1, {.written_bytes = 500});
  measure_after(5000);
  const auto written = [](const pb::TopItems& items) {
    return *std::ranges::find(items.nodes(0).figures(), pb::Figure::DISK_WRITE, &pb::Figure::kind);
  };
  EXPECT_EQ(written(top(0)).hour().values(59), 100);
  EXPECT_FALSE(written(top(1)).has_hour());
}

TEST_F(recorder_test, a_rate_continues_when_a_disk_is_attached_and_resets_with_a_new_process) {
  const auto vm = run(1, "shop", "db");
  measure_after(0);
  node.track(vm, source{.pid = 1, .pid_start = 77, .disks = {proc.path()}});
  measure_after(5000);
  EXPECT_EQ(now_of(node.of(*vm, now), pb::Figure::CPU), 0);
  proc.process(2, {.cpu_seconds = 400});
  node.track(vm, source{.pid = 2, .pid_start = 77});
  measure_after(5000);
  EXPECT_THAT(now_of(node.of(*vm, now), pb::Figure::CPU), IsNan());
}

TEST_F(recorder_test, values_that_are_not_refreshed_become_unknown) {
  const auto vm = run(1, "shop", "db");
  const auto shown = [&](kind k) { return now_of(node.of(*vm, now), k); };
  node.set_guest_memory(vm_id{1}, 1000, now);
  node.set_guest_file_systems(vm_id{1}, {file_system("/", 1, 10), file_system("/var", 3, 4)}, now);
  measure_after(fresh_for_intervals * guest_memory_every_ms - 1);
  EXPECT_EQ(shown(pb::Figure::GUEST_MEMORY), 1000);
  measure_after(1);
  EXPECT_THAT(shown(pb::Figure::GUEST_MEMORY), IsNan());
  EXPECT_EQ(shown(pb::Figure::DISK_FULL), 75);
  measure_after(fresh_for_intervals * guest_files_every_ms);
  EXPECT_THAT(shown(pb::Figure::DISK_FULL), IsNan());
  EXPECT_THAT(node.of(*vm, now).file_systems(), IsEmpty());
  EXPECT_EQ(shown(pb::Figure::HOST_MEMORY), 0);
  now.steady_ms += fresh_for_intervals * measure_every_ms;
  EXPECT_THAT(shown(pb::Figure::HOST_MEMORY), IsNan());
}

TEST_F(recorder_test, metrics_omit_series_with_unknown_values) {
  const auto vm = run(1, "shop", "db");
  measure_after(0);
  proc.process(1, {.cpu_seconds = 4});
  node.set_guest_file_systems(vm_id{1}, {file_system(R"(C:\"x")", 1, 2)}, now);
  measure_after(5000);
  const auto page = exposition_of(node.all(now));
  EXPECT_THAT(page, HasSubstr("\nblixard_vm_cpu_seconds_total{tenant=\"shop\",vm=\"db\"} 4\n"));
  EXPECT_THAT(page, HasSubstr(R"(vm="db",mountpoint="C:\\\"x\""} 2)"));
  for (const char* name : {"well{", "guest_memory_bytes{", "sent_bytes_total{", "in_sync{"})
    EXPECT_THAT(page, Not(HasSubstr(name)));
  node.track(vm, std::nullopt);
  EXPECT_THAT(exposition_of(node.all(now)), Not(HasSubstr("cpu_seconds_total{")));
}

/// tests/integration/prometheus feeds the same file to a real Prometheus.
TEST_F(recorder_test, metrics_for_a_vm_with_all_stats_and_problems_match_the_example) {
  auto vm = run(1, "shop", "db");
  vm->set_health(pb::HEALTH_UNWELL);
  vm->mutable_spec()->set_disk_bytes(10ULL << 30U);
  vm->mutable_spec()->set_copies(2);
  vm->add_disks()->add_copies();
  vm->mutable_disks(0)->add_copies()->set_state(pb::Disk::COPY_OUT);
  proc.put("empty", "");
  node.track(
      vm, source{.pid = 1, .pid_start = 77, .disks = {proc.path() + "/empty"}, .links = {"bxt1"}});
  proc.links("self", 0, 0);
  measure_after(0);
  proc.process(1, {.cpu_seconds = 4, .mebibytes = 300, .read_bytes = 11, .written_bytes = 22});
  proc.links("self", 33, 44);
  node.set_guest_memory(vm_id{1}, 200 << 20, now);
  node.set_guest_file_systems(vm_id{1}, {file_system("/var", 9'500'000'000, 10'000'000'000)}, now);
  measure_after(5000);
  EXPECT_EQ(exposition_of(node.all(now)), read_file(EXAMPLE_PAGE).value_or("no such file"));
}

}  // namespace
}  // namespace blixard::stats
