// Tests the full path of a guest's writes in one process: NBD, relay, loopback TCP, receiver and
// file. Also tests what happens when the remote node fails and returns.
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <atomic>
#include <fstream>
#include <optional>

#include "runtime/base/faults/fault.hpp"
#include "tests/unit/disks/guarded_vm.hpp"
#include "tests/unit/disks/guest.hpp"
#include "tests/unit/net/tls_fixture.hpp"

namespace blixard::disks {
namespace {

using namespace test;

constexpr std::uint64_t disk_bytes = 16 * limits::MiB;
constexpr std::uint64_t record_bytes = 4096;

bool same_content(const std::string& a, const std::string& b) {
  const auto one = content(a);
  return !one.empty() && one == content(b);
}

std::uint64_t allocated_bytes(const std::string& path) {
  struct stat info {};
  EXPECT_EQ(::stat(path.c_str(), &info), 0);
  return static_cast<std::uint64_t>(info.st_blocks) * 512;
}

/// A VM on node 1. Its guest runs once begin() has returned.
struct one_vm {
  template <class Directory>
  one_vm(small_cluster& cluster_state, const Directory& local, const tls_files& tls = {})
      : vm(cluster_state, local.path(), disk_bytes, tls), inside(vm.take_qemu_end()) {
    inside.stop();
    vm.start([this] { inside.stop(); }, [this] { inside.resume_guest(); });
  }
  [[nodiscard]] bool begin() { return vm.await_begin(); }
  guarded_vm vm;
  guest inside;
};

/// A VM on node 1 whose disk has a replica on node 2.
struct two_nodes {
  two_nodes() {
    cluster_state.add_copy(2, other->address());
    // Created after the replica is added, because the guard reads the cluster's state immediately.
    one = std::make_unique<one_vm>(cluster_state, local);
  }
  directory local, remote;
  std::optional<remote_node> other{std::in_place, node_id{2}, remote.path()};
  small_cluster cluster_state{disk_bytes};
  std::unique_ptr<one_vm> one;

  [[nodiscard]] bool begin() { return one->begin() && cluster_state.is_in_sync(2); }
  [[nodiscard]] bool is_equal() const { return same_content(data_in(local), data_in(remote)); }
  void restart_other() {
    const auto port = other->port();
    other.reset();
    other.emplace(node_id{2}, remote.path(), port);
  }
};

/// Writes numbered records to scattered offsets, with a flush after each, until it is stopped.
class writer {
 public:
  /// Writes only to the first `within` bytes of the disk.
  explicit writer(guest& to, std::uint64_t within = disk_bytes)
      : to_(to), records_(within / record_bytes), thread_([this] { run(); }) {}
  ~writer() { stop(); }
  void stop() {
    ending_ = true;
    if (thread_.joinable()) thread_.join();
  }
  [[nodiscard]] std::uint32_t done() const { return done_; }
  [[nodiscard]] bool await_more(std::uint32_t more = 5) const {
    const auto goal = done_ + more;
    for (int i = 0; i < 2'000 && done_ < goal; ++i)
      std::this_thread::sleep_for(std::chrono::milliseconds{10});
    return done_ >= goal;
  }

 private:
  void run() {
    for (std::uint32_t i = 1; !ending_; ++i) {
      std::string record(record_bytes, static_cast<char>(i));
      std::memcpy(record.data(), &i, sizeof i);
      to_.write(std::uint64_t{i} * 37 % records_ * record_bytes, record);
      to_.flush();
      done_ = i;
    }
  }
  guest& to_;
  const std::uint64_t records_;
  std::atomic<bool> ending_{false};
  std::atomic<std::uint32_t> done_{0};
  std::thread thread_;
};

TEST(relay, an_acknowledged_write_is_on_both_nodes) {
  two_nodes t;
  ASSERT_TRUE(t.begin()) << t.one->vm.why(2);
  auto& g = t.one->inside;
  EXPECT_EQ(g.client().bytes(), disk_bytes);
  g.write(8192, std::string(4096, 'a'));
  g.write(4 * limits::MiB, std::string(limits::MiB, 'b'));
  g.write(5 * limits::MiB - 4096, std::string(17 * 4096, 'c'));
  EXPECT_TRUE(t.is_equal());
  EXPECT_EQ(g.client().write(0, std::string(4096, 'd'), true), 0) << "a durable (FUA) write";
  EXPECT_EQ(content(data_in(t.remote)).substr(0, 512), std::string(512, 'd'));
  EXPECT_EQ(content(directory_of(t.remote.path(), disk_uuid) + "/vm.json"), "{}");
}

TEST(relay, zeroes_and_trim_free_the_space_on_both_nodes) {
  two_nodes t;
  ASSERT_TRUE(t.begin()) << t.one->vm.why(2);
  auto& g = t.one->inside;
  for (const auto request : {&nbd_client::zeroes, &nbd_client::trim}) {
    g.write(0, std::string(limits::MiB, 'a'));
    g.write(7 * limits::MiB, std::string(limits::MiB, 'a'));
    g.flush();
    EXPECT_GE(allocated_bytes(data_in(t.remote)), 2 * limits::MiB);
    EXPECT_EQ((g.client().*request)(0, 8 * limits::MiB), 0);
    for (const auto* node : {&t.local, &t.remote}) {
      EXPECT_EQ(allocated_bytes(data_in(*node)), 0U);
      EXPECT_TRUE(content(data_in(*node)) == std::string(disk_bytes, '\0'));
    }
  }
}

TEST(relay, zeroes_reach_the_other_replica_where_the_local_file_has_a_hole) {
  two_nodes t;
  ASSERT_TRUE(t.begin()) << t.one->vm.why(2);
  // This is what a write leaves that has failed only locally.
  std::fstream{data_in(t.remote), std::ios::in | std::ios::out} << "data";
  EXPECT_EQ(t.one->inside.client().zeroes(0, 4096), 0);
  EXPECT_TRUE(content(data_in(t.remote)) == std::string(disk_bytes, '\0'));
}

TEST(relay, a_request_outside_the_disk_or_off_a_sector_is_refused) {
  two_nodes t;
  ASSERT_TRUE(t.begin()) << t.one->vm.why(2);
  auto& client = t.one->inside.client();
  std::string data;
  EXPECT_EQ(client.read(disk_bytes, 4096, data), EINVAL);
  EXPECT_EQ(client.read(1, 4096, data), EINVAL);
  EXPECT_EQ(client.trim(disk_bytes - 4096, 8192), EINVAL);
  EXPECT_EQ(client.read(0, 4096, data), 0);
}

TEST(relay, a_full_local_disk_is_reported_to_qemu_as_full) {
  const small_disk local{limits::MiB};
  if (!local.is_mounted()) GTEST_SKIP() << "needs a file system of its own, as root";
  small_cluster cluster_state{disk_bytes};
  one_vm one{cluster_state, local};
  ASSERT_TRUE(one.begin());
  EXPECT_EQ(one.inside.client().write(0, std::string(limits::MiB, 'a')), ENOSPC);
  EXPECT_EQ(one.inside.client().trim(0, limits::MiB), 0);
  EXPECT_EQ(one.inside.client().write(0, std::string(4096, 'a')), 0);
}

TEST(relay, data_that_is_unreadable_locally_is_read_from_the_replica_and_rewritten) {
  if (!fault::compiled_in) GTEST_SKIP() << "this build has no fault points";
  two_nodes t;
  ASSERT_TRUE(t.begin()) << t.one->vm.why(2);
  t.one->inside.write(65'536, std::string(4096, 'a'));
  std::fstream{data_in(t.local), std::ios::in | std::ios::out}.seekp(65'536) << "lost";
  ASSERT_TRUE(fault::arm("file.read:" + data_in(t.local) + "=error:EIO", 0));
  std::string data;
  EXPECT_EQ(t.one->inside.client().read(65'536, 8192, data), 0);
  EXPECT_TRUE(data == std::string(4096, 'a') + std::string(4096, '\0'));
  EXPECT_TRUE(t.one->vm.await_note("cannot read byte 65536"));
  EXPECT_TRUE(t.one->vm.await_note("repaired the block at byte 65536"));
  EXPECT_TRUE(t.is_equal());
  t.other.reset();
  EXPECT_EQ(t.one->inside.client().read(65'536, 8192, data), EIO);
  (void)fault::arm("", 0);
}

TEST(relay, a_lost_replica_is_marked_out_and_resynchronises_the_writes_it_missed) {
  two_nodes t;
  ASSERT_TRUE(t.begin()) << t.one->vm.why(2);
  writer w{t.one->inside};
  for (int i = 0; i < 3; ++i) {
    ASSERT_TRUE(w.await_more());
    t.restart_other();
    ASSERT_TRUE(w.await_more()) << "the guest's writes must continue";
    ASSERT_TRUE(t.one->vm.await_in_sync(2)) << t.one->vm.why(2);
  }
  ASSERT_TRUE(w.await_more());
  w.stop();
  EXPECT_TRUE(t.is_equal());
}

TEST(relay, a_write_waits_until_the_cluster_has_marked_a_lost_replica_out_of_date) {
  two_nodes t;
  ASSERT_TRUE(t.begin()) << t.one->vm.why(2);
  writer w{t.one->inside};
  ASSERT_TRUE(w.await_more());
  t.cluster_state.set_majority(false);
  t.other.reset();
  ASSERT_TRUE(t.one->vm.await(
      [](const auto& n) { return n.proposal && n.proposal->what == replication::change::out; }));
  const auto before = w.done();
  std::this_thread::sleep_for(std::chrono::milliseconds{300});
  EXPECT_LE(w.done(), before + 1);
  t.cluster_state.set_majority(true);
  EXPECT_TRUE(w.await_more());
  EXPECT_FALSE(t.cluster_state.is_in_sync(2));
}

TEST(relay, a_new_replica_receives_all_data_and_stays_sparse) {
  directory local, remote;
  small_cluster cluster_state{disk_bytes};
  one_vm one{cluster_state, local};
  ASSERT_TRUE(one.begin());
  one.inside.write(disk_bytes / 2, std::string(limits::MiB, 'a'));
  writer w{one.inside, 4 * limits::MiB};
  remote_node other{node_id{2}, remote.path()};
  cluster_state.add_copy(2, other.address(), true);
  ASSERT_TRUE(one.vm.await_in_sync(2)) << one.vm.why(2);
  ASSERT_TRUE(w.await_more());
  w.stop();
  EXPECT_TRUE(same_content(data_in(local), data_in(remote)));
  EXPECT_LE(allocated_bytes(data_in(remote)), 6 * limits::MiB);
}

TEST(relay, after_a_clean_stop_both_replicas_are_in_sync_and_have_matching_stamps) {
  two_nodes t;
  ASSERT_TRUE(t.begin()) << t.one->vm.why(2);
  t.one->inside.write(0, std::string(4096, 'a'));
  t.one->inside.flush();
  t.one->inside.client().disconnect();
  t.one->vm.relay().qemu_ended();
  ASSERT_TRUE(t.one->vm.await([](const auto& n) { return n.finished; }));
  EXPECT_FALSE(t.cluster_state.decided().open);
  EXPECT_TRUE(t.cluster_state.is_in_sync(2));
  const auto remote = read_stamp(directory_of(t.remote.path(), disk_uuid)).value();
  const auto local = read_stamp(directory_of(t.local.path(), disk_uuid)).value();
  EXPECT_EQ(remote.generation, local.generation);
  EXPECT_EQ(remote.status, local.status);
  EXPECT_LT(remote.basis, local.basis) << "the stamps show which node wrote last";

  t.one.reset();
  t.one = std::make_unique<one_vm>(t.cluster_state, t.local);
  EXPECT_TRUE(t.begin()) << "the VM must start with both replicas in sync: " << t.one->vm.why(2);
}

TEST(relay, after_a_guard_was_killed_the_replicas_are_compared) {
  two_nodes t;
  ASSERT_TRUE(t.begin()) << t.one->vm.why(2);
  t.one->inside.write(0, std::string(4096, 'a'));
  const std::string path = t.one->vm.path();
  t.one.reset();
  {  // a local write that was never acknowledged
    std::fstream last{path, std::ios::binary | std::ios::in | std::ios::out};
    last.seekp(7 * limits::MiB);
    last << "here only";
  }
  t.one = std::make_unique<one_vm>(t.cluster_state, t.local);
  ASSERT_TRUE(t.one->begin());
  ASSERT_TRUE(t.one->vm.await_in_sync(2)) << t.one->vm.why(2);
  EXPECT_TRUE(t.is_equal());
}

TEST(relay, all_disks_of_a_vm_are_replicated_together) {
  const std::vector<std::string> uuids{disk_uuid, "00112233-4455-6677-8899-aabbccddee01",
                                       "00112233-4455-6677-8899-aabbccddee02"};
  directory local, remote;
  remote_node other{node_id{2}, remote.path()};
  small_cluster cluster_state{disk_bytes, uuids};
  guarded_vm vm{cluster_state, local.path(), disk_bytes, {}, uuids};
  std::vector<std::unique_ptr<guest>> disks;
  for (std::size_t i = 0; i < uuids.size(); ++i)
    disks.push_back(std::make_unique<guest>(vm.take_qemu_end(i)));
  const auto each = [&](void (guest::*what)()) {
    for (const auto& disk : disks) (*disk.*what)();
  };
  vm.start([&] { each(&guest::stop); }, [&] { each(&guest::resume_guest); });
  ASSERT_TRUE(vm.await_begin());
  for (std::size_t i = 0; i < uuids.size(); ++i)
    disks[i]->write(i * limits::MiB, std::string(limits::MiB, static_cast<char>('a' + i)));
  cluster_state.add_copy(2, other.address(), true);
  ASSERT_TRUE(vm.await_in_sync(2)) << vm.why(2);
  for (std::size_t i = 0; i < uuids.size(); ++i) {
    disks[i]->write(disk_bytes - 4096, std::string(4096, static_cast<char>('x' + i)));
    disks[i]->flush();
    EXPECT_TRUE(same_content(vm.path(i), directory_of(remote.path(), uuids[i]) + "/data")) << i;
  }
}

TEST(relay, a_replica_without_free_space_is_marked_out_with_the_reason) {
  const directory local;
  const small_disk remote{limits::MiB};
  if (!remote.is_mounted()) GTEST_SKIP() << "needs a file system of its own, as root";
  remote_node other{node_id{2}, remote.path()};
  small_cluster cluster_state{disk_bytes};
  cluster_state.add_copy(2, other.address());
  one_vm one{cluster_state, local};
  ASSERT_TRUE(one.begin() && cluster_state.is_in_sync(2)) << one.vm.why(2);
  for (std::uint64_t i = 0; i < 4; ++i)
    one.inside.write(i * limits::MiB, std::string(limits::MiB, 'a'));
  EXPECT_FALSE(cluster_state.is_in_sync(2));
  EXPECT_TRUE(one.vm.await([](const auto& n) {
    return n.replicas.back().why.find("No space left") != std::string::npos;
  })) << one.vm.why(2);
}

TEST(relay, replicates_over_tls_and_rejects_the_wrong_nodes_certificate) {
  const net::test::test_authority ca;
  const net::test::files files;
  const auto ours = files.put(ca, ca.node(1));
  directory local, remote;
  std::optional<remote_node> other;
  other.emplace(node_id{2}, remote.path(), 0, net::test::credentials_of(ca, ca.node(2)));
  small_cluster cluster_state{disk_bytes};
  cluster_state.add_copy(2, other->address());
  one_vm one{cluster_state, local, ours};
  ASSERT_TRUE(one.begin() && cluster_state.is_in_sync(2)) << one.vm.why(2);
  for (std::uint64_t i = 0; i < 10; ++i)
    one.inside.write(i * limits::MiB, std::string(limits::MiB, static_cast<char>('a' + i)));
  one.inside.flush();
  EXPECT_TRUE(same_content(data_in(local), data_in(remote)));

  const auto port = other->port();
  other.reset();
  other.emplace(node_id{2}, remote.path(), port, net::test::credentials_of(ca, ca.node(3)));
  one.inside.write(0, std::string(4096, 'z'));
  EXPECT_FALSE(cluster_state.is_in_sync(2));
  EXPECT_TRUE(one.vm.await([](const auto& n) {
    return n.replicas.back().why.find("certificate") != std::string::npos;
  })) << one.vm.why(2);
}

/// A VM whose disk has two more replicas, both behind TLS.
struct three_nodes_with_tls {
  three_nodes_with_tls() {
    cluster_state.add_copy(2, second.address());
    cluster_state.add_copy(3, third.address());
    one.emplace(cluster_state, local, files.put(ca, ca.node(1)));
  }
  /// Sends 16 overlapping writes at once, of which every third is small.
  void begin_writes(char first_letter) {
    for (std::size_t i = 0; i < writes; ++i) {
      const std::string data(i % 3 == 0 ? record_bytes : limits::MiB,
                             static_cast<char>(first_letter + static_cast<char>(i)));
      const auto offset = i * 7 % writes * limits::MiB / 2;
      one->inside.client().begin_write(offset, data);
      expected.replace(offset, data.size(), data);
    }
  }
  void end_writes() {
    for (std::size_t i = 0; i < writes; ++i) one->inside.client().end_write();
  }
  [[nodiscard]] bool all_have_the_writes() const {
    return std::ranges::all_of(std::array{&local, &on_second, &on_third},
                               [this](const auto* d) { return content(data_in(*d)) == expected; });
  }

  static constexpr std::size_t writes = 16;
  const net::test::test_authority ca;
  const net::test::files files;
  directory local, on_second, on_third;
  remote_node second{node_id{2}, on_second.path(), 0, net::test::credentials_of(ca, ca.node(2))};
  remote_node third{node_id{3}, on_third.path(), 0, net::test::credentials_of(ca, ca.node(3))};
  small_cluster cluster_state{disk_bytes};
  std::optional<one_vm> one;
  std::string expected = std::string(disk_bytes, '\0');
};

TEST(relay, large_and_small_writes_in_flight_reach_all_replicas_in_order) {
  three_nodes_with_tls t;
  ASSERT_TRUE(t.one->begin() && t.one->vm.await_in_sync(2) && t.one->vm.await_in_sync(3));
  for (const char letter : {'a', 'A', '0'}) {
    t.begin_writes(letter);
    t.end_writes();
    EXPECT_TRUE(t.all_have_the_writes()) << letter;
  }
}

TEST(relay, a_freeze_during_large_writes_resets_the_links_and_loses_nothing) {
  three_nodes_with_tls t;
  ASSERT_TRUE(t.one->begin() && t.one->vm.await_in_sync(2) && t.one->vm.await_in_sync(3));
  std::optional<gate::pass> in_flight{t.one->inside.requests()};  // a pause must wait for them
  t.begin_writes('a');
  t.one->vm.relay().freeze(true);
  const auto connections = [&t] {
    return t.second.server().connections() + t.third.server().connections();
  };
  for (int i = 0; i < 2'000 && connections() > 0; ++i)
    std::this_thread::sleep_for(std::chrono::milliseconds{10});
  EXPECT_EQ(connections(), 0U);
  const auto generation = t.cluster_state.decided().generation;
  t.one->vm.relay().freeze(false);
  t.end_writes();
  in_flight.reset();
  ASSERT_TRUE(t.one->vm.await(
      [&](const auto&) { return t.cluster_state.decided().generation > generation; }));
  ASSERT_TRUE(t.one->vm.await([&t](const auto& now) {
    return !now.proposal && t.cluster_state.is_in_sync(2) && t.cluster_state.is_in_sync(3) &&
           std::ranges::all_of(now.replicas, [](const auto& r) {
             return r.status == replication::replica_status::mode::mirroring;
           });
  }));
  EXPECT_TRUE(t.all_have_the_writes());
}

TEST(relay, a_network_partition_is_detected_and_the_old_connection_is_replaced) {
  directory local, remote;
  remote_node other{node_id{2}, remote.path()};
  cable network{other.port()};
  small_cluster cluster_state{disk_bytes};
  cluster_state.add_copy(2, network.address());
  one_vm one{cluster_state, local};
  ASSERT_TRUE(one.begin() && cluster_state.is_in_sync(2)) << one.vm.why(2);
  writer w{one.inside};
  ASSERT_TRUE(w.await_more());
  network.cut();
  ASSERT_TRUE(w.await_more()) << "the guest's writes must continue";
  EXPECT_FALSE(cluster_state.is_in_sync(2));
  network.restore();
  ASSERT_TRUE(one.vm.await_in_sync(2)) << one.vm.why(2);
  EXPECT_EQ(other.server().connections(), 1U);
  w.stop();
  EXPECT_TRUE(same_content(data_in(local), data_in(remote)));
}

}  // namespace
}  // namespace blixard::disks
