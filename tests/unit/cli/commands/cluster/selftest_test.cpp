// Tests `cluster selftest` against a fake cluster of two nodes, in which one thing at a time is
// broken. tests/integration/vm/selftest_test.py runs it on real nodes.
#include "runtime/cli/commands/cluster/selftest.hpp"

#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <map>
#include <set>

#include "tests/unit/cli/answers.hpp"

namespace blixard::cli {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

/// Answers like a healthy cluster. `faults` replaces the answers about node 2 and its VM.
class selftest_cluster final : public command_runner {
 public:
  std::map<std::string, std::string> faults;  // pb::Answer as text, by the topic of the command
  int interrupt_after = INT_MAX;              // commands
  int commands = 0;
  std::set<std::string> existing;  // VMs and snapshots
  int vms_with_two_vcpus = 0;

  command_result run(const invocation& command, mode how) override {
    if (how == mode::interruptible && is_interrupted())
      return result_of(make_error(errc::cancelled, "interrupted"));
    ++commands;
    if (command.spec->name() == "vm create" && command.value("--vcpus") == "2")
      ++vms_with_two_vcpus;
    const auto topic = topic_of(command);
    const std::string name{command.arg(0)};
    const bool is_second = name.find("-2") != std::string::npos || command.value("--node") == "2" ||
                           (name.empty() && !command.has("--node"));
    pb::Answer answer;
    const auto text =
        is_second && faults.contains(topic) ? faults[topic] : healthy(topic, is_second);
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &answer)) << text;
    if (answer.error() == 0 && command.spec->verb == "create") existing.insert(name);
    if (answer.error() == 0 && command.spec->verb == "delete") existing.erase(name);
    return test::result_from(answer);
  }
  bool is_interrupted() override { return commands >= interrupt_after; }
  void show_progress(const std::string& /*text*/) override {}
  void pause_ms(std::uint32_t ms) override { now_ms_ += ms; }
  std::int64_t unix_ms() override { return now_ms_; }

  command_result test(const std::string& flags = "--resolve example.org") {
    return run_selftest(test::command("cluster selftest " + flags), *this, 7);
  }

 private:
  [[nodiscard]] std::string topic_of(const invocation& command) const {
    if (command.spec->name() == "metrics")
      return command.arg(0) == "blixard_time_seconds" ? "time"
             : existing.empty()                       ? "syncs before"
                                                      : "syncs after";
    if (command.spec->name() != "vm exec") return command.spec->name();
    const auto has = [&](const char* text) {
      return command.args[3].find(text) != std::string::npos;
    };
    if (has("ping")) return command.args[4] == "0" ? "small ping" : "large ping";
    if (has("nslookup")) return command.args[4] == "example.org" ? "outside name" : "VM name";
    if (has("put 30720")) return "writer";
    if (has("skip=30720"))
      return command.args[0].ends_with("pool1-clone") ? "pool's clone" : "clone";
    if (has("cpuinfo")) return "cpu flags";
    if (has("touch")) return "stop writer";
    return has("rx_bytes") ? "transfer" : has("of=/dev/vda") ? "setup" : "identity";
  }

  [[nodiscard]] std::string healthy(const std::string& topic, bool is_second) const {
    const std::string node =
        "state: NODE_READY incarnation: 1 backends: BACKEND_QEMU "
        "qemu { host_features: ['avx', 'avx2', 'sha_ni'] }";
    const std::string replica = "copies { state: COPY_IN_SYNC }";
    const std::map<std::string, std::string> answers{
        {"node list", "nodes { nodes { id: 1 " + node + " } nodes { id: 2 " + node +
                          " pools {} pools { name: 'ssd' } } }"},
        {"wait vm",
         std::string{
             "vm { accelerator: 'kvm' started_as { cpu: 'Haswell-v4' } nics { address: '10.77.0."} +
             (is_second ? "2" : "1") + "' } }"},
        {"vm show", "vm { disks { " + replica + replica + " } }"},
        {"cluster network", "paths { paths { bytes_per_second: 1073741824 } }"},
        {"setup", "guest_output { out: 'id' }"},
        {"identity", "guest_output { out: 'id' }"},
        {"cpu flags", "guest_output { out: 'flags : avx avx2 sha_ni ' }"},
        {"writer", "guest_output { out: '1 1 sum -' }"},
        {"clone", "guest_output { out: '8 7 sum -' }"},
        {"pool's clone", "guest_output { out: '7 7 sum -' }"},
        {"VM name", "guest_output { out: 'Address' }"},
        {"outside name", "guest_output { out: 'Address' }"},
        {"transfer", "guest_output { out: '5.0 0 7.0 209715200' }"},
        {"time", "lines { lines: 'blixard_time_seconds " + std::to_string(now_ms_ / 1000) + "' }"},
        {"syncs after",
         "lines { lines: 'blixard_wal_fsync_duration_seconds_sum 0.1' "
         "lines: 'blixard_wal_fsync_duration_seconds_count 100' }"}};
    return answers.contains(topic) ? answers.at(topic) : "";
  }

  std::int64_t now_ms_ = 1'000'000;
};

/// Returns "NODE CHECK: DETAIL" for each failed check.
std::vector<std::string> failed_checks(const command_result& r) {
  std::vector<std::string> out;
  for (const auto& check : r.answer->selftest().checks()) {
    if (check.outcome() != pb::SelftestReport::FAILED) continue;
    out.push_back(std::to_string(check.node()) + " " + check.name() + ": " + check.detail());
    EXPECT_NE(check.remedy(), "") << out.back();
  }
  return out;
}

std::string refusal_text(errc code, const std::string& more = "") {
  return "error: " + std::to_string(static_cast<int>(code)) + " message: 'refused' " + more;
}

TEST(selftest, a_healthy_cluster_passes_every_check_and_nothing_remains) {
  selftest_cluster cluster;
  const auto r = cluster.test();
  EXPECT_TRUE(r.ok());
  EXPECT_EQ(render_text(r, test::command("cluster selftest")),
            "NODE    PASSED  FSYNC  CLOCK   SPEED  LINK\n"
            "1     14 of 14    1ms   +0ns  100M/s  1G/s\n"
            "2     14 of 14    1ms   +0ns  100M/s  1G/s\n\nno check failed\n");
  EXPECT_THAT(cluster.existing, IsEmpty());
}

TEST(selftest, features_that_a_guest_loses_are_named_but_are_no_failure) {
  selftest_cluster cluster;
  cluster.faults["cpu flags"] = "guest_output { out: 'flags : fpu avx2 ' }";
  const auto r = cluster.test();
  EXPECT_TRUE(r.ok());
  EXPECT_THAT(render_text(r, test::command("cluster selftest")),
              HasSubstr("/s\n\nnote on node 2: cpu: guests get CPU model Haswell-v4, without the "
                        "host's avx, sha_ni\n  remedy: `--cpu host`"));
}

TEST(selftest, each_fault_fails_its_check_and_no_other) {
  const auto refused = refusal_text(errc::invalid_state);
  const std::string up = "state: NODE_READY incarnation: 1 backends: BACKEND_QEMU";
  const auto second_node = [&](const std::string& fields) {
    return "nodes { nodes { id: 1 " + up + " } nodes { id: 2 incarnation: 1 " + fields + " } }";
  };
  for (const auto& [topic, answer, failure] : std::vector<std::array<std::string, 3>>{
           {"node list", second_node("state: NODE_DOWN"), "boot: the node is down"},
           {"node list", second_node("state: NODE_READY"), "boot: the node does not offer QEMU"},
           {"vm create",
            refusal_text(errc::unplaceable,
                         "decision { rejected { node: 2 reasons: 'no memory' } }"),
            "boot: refused; no memory"},
           {"setup", "guest_output { exit_code: 1 err: 'I/O error' }",
            "boot: a command in the guest failed: I/O error"},
           {"wait vm", "vm { accelerator: 'tcg' nics { address: '10.77.0.2' } }",
            "kvm: guests are emulated, which is many times slower"},
           {"small ping", R"(guest_output { out: '10.77.0.1\n' })",
            "network: packets do not reach the VMs on node 1"},
           {"large ping", R"(guest_output { out: '10.77.0.1\n' })",
            "mtu: full-sized packets do not reach the VMs on node 1"},
           {"cluster network",
            "paths { paths { to: 1 is_second: true verdict: PATH_DROPS_LARGE } }",
            "link: the second path to node 1 drops full-size packets"},
           {"cluster network", "paths { paths { to: 1 bytes_per_second: 1048576 } }",
            "link: the path to node 1 carries only 1M/s"},
           {"VM name", "", "dns: the guest cannot look up the name of a VM"},
           {"outside name", "", "dns: the guest cannot look up example.org"},
           {"transfer", "guest_output { out: '5 0 6 1048576' }",
            "speed: the guest receives only 1M/s from node 1"},
           {"vm show", "vm { disks { copies { state: COPY_IN_SYNC } } }",
            "replica: no other node accepted a replica of the disk"},
           {"vm show", "vm { disks { copies { state: COPY_IN_SYNC } copies { state: COPY_OUT } } }",
            "replica: the disk's replica did not get in sync"},
           {"disk verify", refused, "replica: refused"},
           {"snapshot create", refused, "snapshot: refused"},
           {"clone", "guest_output { out: '9 7 sum -' }",
            "snapshot: a snapshot of a writing guest mixes data from different moments"},
           {"pool's clone", "guest_output { out: '6 7 sum -' }",
            "snapshot: pool ssd: a snapshot of a writing guest mixes data from different moments"},
           {"clone", "guest_output { out: '7 7 other -' }",
            "snapshot: a snapshot of a writing guest lacks data that the guest had written before"},
           {"clone", "guest_output { out: '0 0 sum -' }",
            "snapshot: a snapshot of a writing guest lacks data that the guest had written before"},
           {"vm suspend", refused, "resume: refused"},
           {"identity", "guest_output { out: 'new' }", "resume: the guest lost its memory"},
           {"identity", "guest_output { out: 'lost its disk id' }",
            "resume: the guest lost its disk's contents"},
           {"vm migrate", refusal_text(errc::cancelled), "migration: refused"},
           {"syncs after",
            "lines { lines: 'blixard_wal_fsync_duration_seconds_sum 4' lines: "
            "'blixard_wal_fsync_duration_seconds_count 100' }",
            "fsync: syncing the log takes 40ms, which delays every command"},
           {"time", "lines { lines: 'blixard_time_seconds 997' }",
            "clock: its clock is 3s behind"}}) {
    selftest_cluster cluster;
    cluster.faults[topic] = answer;
    const auto r = cluster.test();
    EXPECT_THAT(failed_checks(r), ElementsAre("2 " + failure));
    EXPECT_EQ(r.failure.message, "1 check failed");
    EXPECT_THAT(render_text(r, test::command("cluster selftest")),
                HasSubstr("FAILED on node 2: " + failure + "\n  remedy: "));
    EXPECT_THAT(cluster.existing, IsEmpty()) << failure;
  }
}

TEST(selftest, does_not_succeed_without_testing_the_node_that_was_asked_for) {
  selftest_cluster cluster;
  cluster.faults["node list"] = "nodes { nodes { id: 2 incarnation: 1 state: NODE_CORDONED } }";
  EXPECT_THAT(failed_checks(cluster.test("--node 2")),
              ElementsAre("2 boot: the node accepts no new VMs"));
}

TEST(selftest, gives_its_vm_two_vcpus_if_there_is_room) {
  for (const int allocated : {4, 5}) {
    selftest_cluster cluster;
    cluster.faults["node list"] =
        "nodes { nodes { id: 2 incarnation: 1 state: NODE_READY backends: BACKEND_QEMU "
        "capacity { vcpus: 8 } allocated { vcpus: " +
        std::to_string(allocated) + " } } }";
    (void)cluster.test();
    EXPECT_EQ(cluster.vms_with_two_vcpus, allocated == 4 ? 1 : 0);
  }
}

TEST(selftest, does_not_delete_a_vm_that_it_was_not_allowed_to_create) {
  selftest_cluster cluster;
  cluster.faults["vm create"] = cluster.faults["vm delete"] = refusal_text(errc::permission_denied);
  const auto r = cluster.test();
  EXPECT_EQ(r.failure.message, "1 check failed");
  EXPECT_THAT(render_text(r, test::command("cluster selftest")), HasSubstr("with --tenant"));
}

TEST(selftest, nothing_remains_after_an_interruption_at_any_point) {
  selftest_cluster whole;
  (void)whole.test();
  for (int commands = 1; commands < whole.commands; ++commands) {
    selftest_cluster cluster;
    cluster.interrupt_after = commands;
    const auto r = cluster.test();
    EXPECT_EQ(r.failure.code, errc::cancelled) << commands;
    EXPECT_THAT(failed_checks(r), IsEmpty()) << commands;
    EXPECT_THAT(cluster.existing, IsEmpty()) << commands;
  }
}

TEST(selftest, only_the_snapshots_of_an_earlier_test_are_deleted) {
  selftest_cluster cluster;
  std::string items;
  for (const auto& [vm, source] :
       std::map<std::string, std::string>{{"selftest-a-1", "tenant: 'selftest' vm_deleted: true"},
                                          {"selftest-b-1", "tenant: 'selftest'"},
                                          {"selftest-c-1", "tenant: 'shop' vm_deleted: true"},
                                          {"web", "tenant: 'selftest' vm_deleted: true"}}) {
    items += "items { name: '" + vm + "@selftest' source { vm: '" + vm + "' " + source + " } }";
    cluster.existing.insert(vm + "@selftest");
  }
  cluster.faults["snapshot list"] = "images { " + items + " }";
  EXPECT_TRUE(cluster.test().ok());
  EXPECT_THAT(cluster.existing,
              ElementsAre("selftest-b-1@selftest", "selftest-c-1@selftest", "web@selftest"));
}

TEST(selftest, reports_what_it_could_not_delete_and_rejects_bad_flags) {
  selftest_cluster cluster;
  cluster.faults["vm delete"] = refusal_text(errc::no_leader);
  EXPECT_EQ(cluster.test().failure.message, "the test could not clean up: refused");
  EXPECT_EQ(cluster.test("--node 3").failure.message, "there is no node 3");
  EXPECT_EQ(cluster.test("--timeout soon").failure.code, errc::invalid_argument);
  EXPECT_EQ(cluster.test("--tenant a/b").failure.code, errc::invalid_argument);
}

}  // namespace
}  // namespace blixard::cli
