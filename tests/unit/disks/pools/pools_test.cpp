// Tests the directories of storage pools, and moving a disk between them.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <thread>

#include "messages/domain/pools.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/faults/fault.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/saved_blocks.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/pools/disk_move.hpp"
#include "runtime/disks/pools/found_disks.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/disks/pools/pool_manager.hpp"
#include "tests/unit/disks/child.hpp"
#include "tests/unit/disks/remote_node.hpp"

namespace blixard::disks {
namespace {

using namespace test;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
namespace fs = std::filesystem;

/// A node with the pools "ssd" and "hdd", and a sparse disk of 4 TiB in "default".
class node_pools : public ::testing::Test {
 protected:
  static constexpr std::uint64_t disk_size = std::uint64_t{4} << 40U;
  static constexpr replication::stamp whole_stamp{5, replication::stamp::condition::complete, 9};

  void SetUp() override {
    fs::create_directory(data_.path() + "/trash");
    for (const char* name : {"ssd", "hdd"}) ASSERT_TRUE(attach(name, true));
    const auto file = replica_file::open(data_.path(), disk_uuid, disk_size, "owner");
    ASSERT_TRUE(file);
    ASSERT_TRUE(file->write(disk_size - 4, std::as_bytes(std::span{"last", 4})));
    ASSERT_TRUE(write_stamp(disk(), whole_stamp, 8));
  }
  tl::expected<void, error> attach(const std::string& name, bool may_create) {
    return attach_pool(data_.path(), {name, drive_.path(), cluster, node_id{1}}, may_create);
  }
  tl::expected<void, error> move_to(const std::string& pool, bool is_wanted = true) {
    return move_disk({data_.path(), disk_uuid, pool, vm_id{7}}, [=](auto) { return is_wanted; });
  }
  std::string disk() const { return directory_of(data_.path(), disk_uuid); }
  std::string root(const std::string& pool) const { return pool_root(data_.path(), pool); }
  /// Hides or shows the pool's directory, as a mount does.
  void set_mounted(const std::string& pool, bool is_mounted) const {
    const auto target = fs::read_symlink(root(pool)).string();
    is_mounted ? fs::rename(target + ".away", target) : fs::rename(target, target + ".away");
  }
  void expect_whole_in(const std::string& pool) const {
    EXPECT_EQ(pool_of_disk(data_.path(), disk_uuid), pool);
    EXPECT_EQ(read_stamp(disk()), whole_stamp);
    EXPECT_EQ(last_written(disk()), 8U);
    EXPECT_EQ(owner_in(disk()), "owner");
    EXPECT_LT(allocated_bytes_of(disk() + "/data"), limits::MiB);
    std::ifstream file{disk() + "/data"};
    std::string end;
    file.seekg(static_cast<std::streamoff>(disk_size - 4)) >> end;
    EXPECT_EQ(end, "last");
    for (const std::string other : {"ssd", "hdd"})
      EXPECT_EQ(names_in(root(other) + "/disks").size(), other == pool ? 1U : 0U) << other;
  }

  const directory data_;
  const directory drive_;
};

TEST_F(node_pools, saved_blocks_do_not_keep_a_new_replica_in_their_pool) {
  save_block(disk(), 0, std::as_bytes(std::span{"old", 3}));
  ASSERT_TRUE(place_disk(data_.path(), disk_uuid, "ssd"));
  expect_whole_in("");
  const auto saved_ms = saved_sets_in(disk()).at(0).time_ms;
  ASSERT_TRUE(discard_replica(data_.path(), disk_uuid));
  for (const std::string pool : {"ssd", "hdd", "hdd", ""}) {
    ASSERT_TRUE(place_disk(data_.path(), disk_uuid, pool));
    EXPECT_EQ(pool_of_disk(data_.path(), disk_uuid), pool);
    EXPECT_EQ(saved_sets_in(disk()).at(0).time_ms, saved_ms);
    EXPECT_EQ(read_file(disk() + "/overwritten.1").value().substr(0, 3), "old");
  }
}

TEST_F(node_pools, saved_blocks_move_while_another_disk_does) {
  constexpr const char* other = "ffffffff-4455-6677-8899-aabbccddeeff";
  ASSERT_TRUE(replica_file::open(data_.path(), other, limits::MiB, "owner"));
  save_block(disk(), 0, std::as_bytes(std::span{"old", 3}));
  ASSERT_TRUE(discard_replica(data_.path(), disk_uuid));
  const std::jthread mover{[&](const std::stop_token& stop) {
    for (bool is_odd = true; !stop.stop_requested(); is_odd = !is_odd)
      EXPECT_TRUE(move_disk({data_.path(), other, is_odd ? "ssd" : "hdd", vm_id{7}},
                            [](auto) { return true; }));
  }};
  for (int round = 0; round < 40; ++round) {
    const auto placed = place_disk(data_.path(), disk_uuid, round % 2 == 0 ? "ssd" : "hdd");
    ASSERT_TRUE(placed) << placed.error().message;
    ASSERT_EQ(read_file(disk() + "/overwritten.1").value_or("").substr(0, 3), "old");
  }
}

TEST_F(node_pools, a_disk_moves_between_any_two_pools_with_its_stamp_and_holes) {
  for (const std::string pool : {"ssd", "hdd", "", "hdd"}) {
    const auto moved = move_to(pool);
    ASSERT_TRUE(moved) << moved.error().message;
    expect_whole_in(pool);
  }
}

TEST_F(node_pools, a_listing_has_each_disk_and_pool_and_says_if_a_pool_is_missing) {
  record_opened(disk(), 20);
  ASSERT_TRUE(move_to("ssd"));
  const auto listed = list_disks(data_.path(), {}, {});
  ASSERT_EQ(listed.held_size(), 1);
  EXPECT_EQ(listed.held(0).generation(), 21U) << "a guest has run on it without a relay";
  EXPECT_EQ(listed.held(0).bytes(), disk_size);
  EXPECT_EQ(listed.held(0).pool(), "ssd");
  ASSERT_EQ(listed.pools_size(), 2);
  EXPECT_EQ(listed.pools(0).directory(), drive_.path());
  EXPECT_FALSE(listed.is_partial());
  set_mounted("ssd", false);
  EXPECT_TRUE(list_disks(data_.path(), {}, {}).is_partial());
}

TEST_F(node_pools, a_diverged_file_gets_a_new_id_unless_it_has_changed_since_it_was_reported) {
  ASSERT_TRUE(move_to("ssd"));
  pb::NodeSurvey request;
  auto& file = *request.add_diverged() = list_disks(data_.path(), {}, {}).held(0);
  file.set_new_id(std::string(uuid_bytes, 'n'));
  file.set_generation(file.generation() - 1);
  EXPECT_EQ(list_disks(data_.path(), request, {}).held(0).id(), file.id());
  file.set_generation(file.generation() + 1);
  const auto listed = list_disks(data_.path(), request, {});
  ASSERT_EQ(listed.held_size(), 1);
  EXPECT_EQ(listed.held(0).id(), file.new_id());
  auto room = std::size_t{0};
  const auto kept = examine_disk(directory_of(data_.path(), uuid_text(file.new_id())), room);
  EXPECT_EQ(kept.bytes(), disk_size);
  EXPECT_TRUE(kept.is_foreign()) << "scripts may delete leftovers";
}

TEST_F(node_pools, a_bounded_number_of_disks_is_found_and_none_of_a_member) {
  const directory of_node_2;
  ASSERT_TRUE(attach_pool(of_node_2.path(), {"ssd", drive_.path(), cluster, node_id{2}}, true));
  const auto other = pool_root(of_node_2.path(), "ssd");
  for (std::size_t n = 0; n <= limits::kept_files_max; ++n) {
    const auto one = other + "/disks/" + uuid_text("disk number " + std::to_string(1'000 + n));
    fs::create_directories(one);
    ASSERT_TRUE(write_file(one + "/data", "data", false));
  }
  const pool_address pool{"ssd", drive_.path(), cluster, node_id{1}};
  EXPECT_EQ(disks_of_former_nodes(data_.path(), pool, {}).size(), limits::kept_files_max);
  EXPECT_THAT(disks_of_former_nodes(data_.path(), pool, {node_id{2}}), IsEmpty());
}

TEST_F(node_pools, a_file_that_was_restored_from_a_backup_stays_suspect_after_a_move) {
  fs::resize_file(disk() + "/data", 4096);
  ASSERT_TRUE(write_stamp(disk(), {5, replication::stamp::condition::complete}));
  replace_with_copy(disk() + "/data");
  ASSERT_TRUE(move_to("ssd"));
  EXPECT_EQ(read_stamp(disk())->status, replication::stamp::condition::restored);
}

TEST_F(node_pools, a_move_that_is_cancelled_or_locked_out_changes_nothing) {
  if (!has_reflinks(data_.path())) {  // a reflink is complete at once
    EXPECT_EQ(move_to("ssd", false).error().code, errc::cancelled);
  }
  fs::create_directories(data_.path() + "/vms/7");
  for (const auto& path : {disk() + "/lock", data_.path() + "/vms/7/lock"}) {
    const auto lock = take_lock(path);
    EXPECT_EQ(move_to("ssd").error().code, errc::conflict);
  }
  expect_whole_in("");
  EXPECT_FALSE(fs::exists(root("ssd") + "/moving"));
}

TEST_F(node_pools, only_a_marked_directory_is_removed_after_an_interrupted_switch) {
  const auto other = root("ssd") + "/disks/" + disk_uuid;
  fs::create_directory(other);
  ASSERT_TRUE(attach("ssd", false));
  EXPECT_TRUE(fs::exists(other));
  ASSERT_TRUE(write_file(other + "/switching", {}, false));
  ASSERT_TRUE(attach("ssd", false));
  expect_whole_in("");
}

/// The same on a file system that cannot exchange two entries.
class node_pools_without_exchange : public node_pools {
 protected:
  void SetUp() override {
    if (!fault::compiled_in) GTEST_SKIP() << "this build has no fault points";
    node_pools::SetUp();
  }
  /// Returns the exit code of a move whose Nth rename meets `action`.
  int move_with(const std::string& action, int nth, const std::string& pool) {
    return exit_code_with_faults("disks.exchange=error:" + std::to_string(EINVAL) +
                                     ",disks.rename=" + action + "@" + std::to_string(nth),
                                 [&] { return move_to(pool).has_value(); });
  }
};

TEST_F(node_pools_without_exchange, a_crash_or_an_error_at_any_rename_leaves_the_disk_whole) {
  using pools = std::pair<std::string, std::string>;
  int gaps = 0;
  for (const auto& [from, to] : {pools{"", "ssd"}, pools{"ssd", "hdd"}, pools{"hdd", ""}})
    for (const std::string action : {"crash", "error:EIO"})
      for (int nth = 1; nth <= 6; ++nth) {
        SCOPED_TRACE(::testing::Message() << from << " to " << to << ": " << action << nth);
        ASSERT_TRUE(pool_of_disk(data_.path(), disk_uuid) == from || move_to(from));
        const int code = move_with(action, nth, to);
        ASSERT_TRUE(nth < 6 || code == 0) << "a move has at most five renames";
        gaps += has_entry(disk()) ? 0 : 1;
        const pool_manager restarted{{.data_dir = data_.path()}};
        const auto now = pool_of_disk(data_.path(), disk_uuid);
        EXPECT_EQ(owner_in(disk()), "owner") << "the disk is there before any pool is attached";
        EXPECT_TRUE(code == 0 ? now == to : now == from || (now == to && action == "crash"));
        for (const char* name : {"ssd", "hdd"}) ASSERT_TRUE(attach(name, false));
        expect_whole_in(now);
        EXPECT_THAT(names_in(data_.path() + "/replaced"), IsEmpty());
      }
  EXPECT_EQ(gaps, 3) << "only one crash of each move leaves the disk without an entry";
}

TEST_F(node_pools_without_exchange, a_writer_creates_no_empty_disk_between_the_renames) {
  move_with("crash", 3, "ssd");
  ASSERT_FALSE(has_entry(disk()));
  ASSERT_TRUE(replica_file::open(data_.path(), disk_uuid, disk_size, "owner"));
  ASSERT_TRUE(attach("ssd", false));
  expect_whole_in("");
}

TEST_F(node_pools, a_disk_is_not_renamed_to_an_id_that_is_in_use) {
  constexpr const char* other = "ffffffff-4455-6677-8899-aabbccddeeff";
  fs::create_directory(directory_of(data_.path(), other));
  EXPECT_THAT(rename_disk(data_.path(), disk_uuid, other).error().message, HasSubstr("exists"));
  expect_whole_in("");
}

TEST_F(node_pools, a_newer_copy_that_cannot_be_set_aside_stays_and_the_error_has_the_cause) {
  const auto lock = lock_replica(disk());
  EXPECT_THAT(keep_if_written_before(data_.path(), disk_uuid, 100).error().message,
              HasSubstr("another process is writing to the replica"));
  expect_whole_in("");
}

TEST_F(node_pools, nothing_is_created_or_removed_while_a_mount_is_missing) {
  ASSERT_TRUE(move_to("ssd"));
  set_mounted("ssd", false);
  const auto before = names_in(drive_.path());
  EXPECT_THAT(attach("ssd", false).error().message, HasSubstr("is its file system mounted?"));
  EXPECT_FALSE(place_disk(data_.path(), disk_uuid, ""));
  EXPECT_FALSE(place_disk(data_.path(), "ffffffff-4455-6677-8899-aabbccddeeff", "ssd"));
  EXPECT_FALSE(replica_file::open(data_.path(), disk_uuid, disk_size, {}));
  EXPECT_FALSE(discard_disk(data_.path(), disk_uuid));
  EXPECT_EQ(names_in(drive_.path()), before);
  set_mounted("ssd", true);
  expect_whole_in("ssd");
}

TEST_F(node_pools, a_new_data_directory_finds_the_disks_of_its_node_and_no_others) {
  ASSERT_TRUE(move_to("ssd"));
  fs::remove_all(data_.path() + "/disks");
  fs::remove_all(data_.path() + "/pools");
  const directory second;
  ASSERT_TRUE(attach_pool(second.path(), {"ssd", drive_.path(), cluster, node_id{2}}, true));
  EXPECT_THAT(names_in(second.path() + "/disks"), IsEmpty());
  for (const char* name : {"ssd", "hdd"}) ASSERT_TRUE(attach(name, false));
  expect_whole_in("ssd");
}

TEST_F(node_pools, a_replaced_drive_gets_a_new_empty_replica) {
  ASSERT_TRUE(move_to("ssd"));
  set_mounted("ssd", false);
  ASSERT_TRUE(attach("ssd", true));
  ASSERT_TRUE(place_disk(data_.path(), disk_uuid, "ssd"));
  EXPECT_THAT(names_in(disk()), IsEmpty());
  EXPECT_EQ(pool_of_disk(data_.path(), disk_uuid), "ssd");
}

TEST_F(node_pools, a_pool_cannot_be_inside_a_directory_that_the_node_cleans_up) {
  for (const auto& inside : {data_.path(), data_.path() + "/trash", root("ssd") + "/disks"}) {
    const auto attached = attach_pool(data_.path(), {"new", inside, cluster, node_id{1}}, true);
    ASSERT_FALSE(attached) << inside;
    EXPECT_THAT(attached.error().message, HasSubstr("inside the node's own directory"));
  }
}

TEST_F(node_pools, a_pool_is_detached_only_when_it_is_empty) {
  ASSERT_TRUE(move_to("ssd"));
  for (const char* name : {"ssd", "hdd"}) detach_pool(data_.path(), name);
  EXPECT_EQ(linked_pools(data_.path()), std::vector<std::string>{"ssd"});
  EXPECT_EQ(names_in(drive_.path()).size(), 1U);
}

class managed_pools : public node_pools {
 protected:
  void SetUp() override {
    node_pools::SetUp();
    std::vector<pb::Pool> all(2);
    all[0].set_name("hdd");
    all[1].set_name("ssd");
    for (auto& pool : all) pool.set_directory(drive_.path());
    manager_.set_pools(cluster, all);
    manager_.set_replicas("VM 7", {{.disk = disk_uuid, .pool = "ssd", .vm = vm_id{7}}});
  }
  void await_start() {
    const auto since_ms = monotonic_ms() + 1;
    while (monotonic_ms() < since_ms ||
           !manager_.prepare_start({disk_uuid}, true, since_ms).empty())
      std::this_thread::sleep_for(std::chrono::milliseconds{2});
  }

  pool_manager manager_{{.data_dir = data_.path(),
                         .self = node_id{1},
                         .capacity_of = [](auto free, auto used) { return free + used; },
                         .lock_timeout_ms = 20}};
};

TEST_F(managed_pools, a_disk_in_use_moves_only_for_a_start_that_waits) {
  EXPECT_EQ(manager_.prepare_start({disk_uuid}, false, 0), "");
  ASSERT_EQ(manager_.changes().replicas_size(), 1);
  EXPECT_TRUE(manager_.changes().replicas(0).has_move());
  await_start();
  expect_whole_in("ssd");
}

TEST_F(managed_pools, a_start_goes_on_after_a_failed_move_and_the_next_one_tries_again) {
  auto lock = take_lock(disk() + "/lock");
  await_start();
  EXPECT_EQ(manager_.changes().replicas(0).move().problem(), "the disk is in use");
  lock->reset();
  await_start();
  expect_whole_in("ssd");
}

TEST_F(managed_pools, a_new_replica_is_refused_until_its_pool_is_known) {
  const std::string other = "ffffffff-4455-6677-8899-aabbccddeeff";
  EXPECT_EQ(manager_.place_replica(other).error().code, errc::unavailable);
  manager_.set_replicas("VM 8", {{.disk = other, .pool = "hdd"}});
  ASSERT_TRUE(manager_.place_replica(other));
  EXPECT_EQ(pool_of_disk(data_.path(), other), "hdd");
}

TEST_F(managed_pools, a_file_that_was_given_up_is_renamed_before_a_writer_gets_it) {
  record_opened(disk(), 1'000);
  manager_.set_replicas("VM 7", {{.disk = disk_uuid, .kept_below = 1'001}});
  ASSERT_TRUE(manager_.place_replica(disk_uuid));
  EXPECT_TRUE(std::filesystem::exists(disk()));
  manager_.set_replicas("VM 7", {{.disk = disk_uuid, .kept_below = 1'002}});
  ASSERT_TRUE(manager_.place_replica(disk_uuid));
  const auto all = list_disks(data_.path(), {}, {});
  ASSERT_EQ(all.held_size(), 1);
  EXPECT_NE(uuid_text(all.held(0).id()), disk_uuid);
}

TEST_F(managed_pools, a_missing_file_is_reported_before_a_start_even_if_a_writer_has_recreated_it) {
  manager_.set_replicas(
      "VM 7", {{.disk = disk_uuid, .file = expected_file{.stamp = 1, .is_relayed = true}}});
  std::filesystem::remove_all(disk());
  EXPECT_NE(manager_.check_files({disk_uuid}), "");
  ASSERT_TRUE(replica_file::open(data_.path(), disk_uuid, 4096, {}));
  EXPECT_NE(manager_.check_files({disk_uuid}), "");
  EXPECT_EQ(manager_.changes().replicas(0).file(), pb::FILE_MISSING);
}

TEST_F(managed_pools, a_report_has_a_bounded_number_of_replicas) {
  std::vector<wanted_replica> all;
  for (int n = 0; n <= pool_report_replicas_max; ++n)
    all.push_back({.disk = uuid_text("disk number " + std::to_string(1'000 + n)),
                   .pool = "ssd",
                   .recorded = pb::PoolMove{}});
  manager_.set_replicas("VM 8", all);
  EXPECT_EQ(manager_.changes().replicas_size(), pool_report_replicas_max);
}

TEST_F(node_pools, a_mount_point_without_its_mount_is_refused) {
  const auto table = data_.path() + "/fstab";
  const auto point = data_.path() + "/new drive";
  fs::create_directories(point + "/inside");
  fs::create_directory(point + "2");
  ASSERT_TRUE(write_file(table,
                         "proc /proc proc defaults\n/dev/a / ext4 defaults\n/dev/b " +
                             data_.path() + "/new\\040drive xfs nofail\n",
                         false));
  for (const auto& refused : {point, point + "/inside"})
    EXPECT_THAT(check_mounted(refused, table.c_str()).error().message,
                HasSubstr("new drive is in " + table + ", but is not mounted"));
  for (const auto& accepted : {point + "2", std::string{"/proc/sys"}})
    EXPECT_TRUE(check_mounted(accepted, table.c_str()));
  EXPECT_TRUE(check_mounted(point, "/no/such/table"));
}

}  // namespace
}  // namespace blixard::disks
