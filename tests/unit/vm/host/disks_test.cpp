// Tests the VM files and disks that a node stores. Only an explicit deletion removes them, and it
// removes them completely.
#include "runtime/vm/host/disks.hpp"

#include <sys/stat.h>

#include <algorithm>
#include <cstdlib>
#include <fstream>

#include "messages/domain/removals.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/guard/shared/record.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

using namespace test;
namespace fs = std::filesystem;

constexpr cluster_id test_cluster{77};

pb::Vm vm_with_disk(std::uint64_t id, const std::string& name) {
  pb::Vm vm;
  vm.set_id(id);
  vm.set_created_index(id * 10);
  vm.mutable_spec()->set_name(name);
  vm.mutable_spec()->set_disk_bytes(limits::MiB);
  return vm;
}

class vm_disks : public ::testing::Test {
 protected:
  void SetUp() override { begin(); }
  void begin() {
    store_.reset();
    store_ = std::make_unique<vm_store>(dir_.path());
    ASSERT_TRUE(store_->start());
    store_->settled();
  }
  std::string open(const vm_files& files, std::uint64_t bytes = limits::MiB) {
    const auto lock = store_->open_directory(files);
    EXPECT_TRUE(lock) << lock.error().message;
    auto path = store_->open_disk(files, bytes);
    EXPECT_TRUE(path) << path.error().message;
    return path.value_or("");
  }
  static void write(const std::string& path, const std::string& text) {
    ASSERT_TRUE(write_file(path + ".new", text, false));
    const auto command = "dd status=none conv=notrunc if=" + path + ".new of=" + path;
    ASSERT_EQ(std::system(command.c_str()), 0);
    fs::remove(path + ".new");
  }
  static std::string head(const std::string& path, std::size_t bytes) {
    return read_file(path, bytes).value_or("nothing").substr(0, bytes);
  }
  /// Appends `mib` MiB to a disk file. The file may already be larger because it is sparse.
  static void write_disk(const fs::path& directory, std::size_t mib, const char* name = "data") {
    fs::create_directories(directory);
    std::ofstream{directory / name, std::ios::in | std::ios::out | std::ios::app}
        << std::string(mib * limits::MiB, 'x');
  }
  /// Creates a VM's files in the first release's layout, where the disk exists only as
  /// vms/ID/disk.raw. Returns the disk's path.
  std::string old_disk(std::uint64_t id, const std::string& name, const std::string& text) {
    const std::string directory = dir_ / ("vms/" + std::to_string(id));
    fs::create_directories(directory);
    launch_plan plan;
    plan.vm = id;
    plan.name = name;
    plan.uuid = random_uuid();
    plan.argv = {"qemu"};
    EXPECT_TRUE(write_file(directory + "/spec.json", encode(plan), false));
    EXPECT_TRUE(write_file(directory + "/disk.raw", text, false));
    return directory + "/disk.raw";
  }
  std::vector<pb::KeptFiles> kept() { return store_->kept() ? store_->kept()->list : none_; }
  bool removes(const std::vector<std::string>& ids) {
    store_->remove_set_aside(ids);
    return eventually([&] {
      return store_->kept() && store_->kept()->removed == ids && fs::is_empty(dir_ / "trash");
    });
  }

  temp_dir dir_;
  std::unique_ptr<vm_store> store_;
  const std::vector<pb::KeptFiles> none_{};
};

TEST_F(vm_disks, a_lost_disk_that_a_vm_has_written_to_is_never_recreated) {
  auto vm = vm_with_disk(1, "db");
  vm.add_disks()->set_format("raw");
  const auto lock = store_->open_directory(files_of(vm, test_cluster));
  ASSERT_TRUE(lock) << "the console log and the records may be recreated";
  for (int i = 0; i < 2; ++i) {  // a retry must not recreate it either
    const auto lost = store_->open_disk(files_of(vm, test_cluster), limits::MiB);
    ASSERT_FALSE(lost);
    EXPECT_EQ(lost.error().code, errc::not_found);
  }
  vm.set_id(2);
  vm.set_backend(pb::BACKEND_PROCESS);  // a process VM writes into its directory
  for (int i = 0; i < 2; ++i) EXPECT_FALSE(store_->open_directory(files_of(vm, test_cluster)));
  vm.mutable_disks(0)->clear_format();
  EXPECT_TRUE(store_->open_directory(files_of(vm, test_cluster)));
  vm.mutable_disks(0)->set_format("raw");
  EXPECT_TRUE(store_->open_directory(files_of(vm, test_cluster)));
}

TEST_F(vm_disks, a_disk_is_sparse_and_private) {
  const auto files = files_of(vm_with_disk(5, "db"), test_cluster);
  const auto path = open(files, limits::GiB);
  EXPECT_EQ(path, dir_ / ("disks/" + files.disks[0] + "/data"));
  struct stat disk {};
  ASSERT_EQ(::stat(path.c_str(), &disk), 0);
  EXPECT_EQ(disk.st_size, static_cast<off_t>(limits::GiB));
  EXPECT_LT(disk.st_blocks, 100);
  EXPECT_EQ(disk.st_mode & 0777U, 0600U);
  EXPECT_EQ(disk.st_nlink, 1U);
  write(path, "rows");
  fs::remove_all(dir_ / "vms/5");
  EXPECT_EQ(open(files), path);
  EXPECT_EQ(head(path, 4), "rows");
  EXPECT_EQ(fs::file_size(path), limits::GiB) << "a disk never shrinks";
}

TEST_F(vm_disks, a_disk_from_the_first_release_is_adopted_with_its_data) {
  const auto old = old_disk(5, "db", "rows of a database");
  const auto files = files_of(vm_with_disk(5, "db"), test_cluster);
  const auto path = open(files);
  EXPECT_EQ(head(path, 18), "rows of a database");
  EXPECT_FALSE(fs::exists(old));
  ASSERT_TRUE(store_->grow(files.own_disk, limits::MiB));
  EXPECT_EQ(fs::file_size(path), limits::MiB);
}

TEST_F(vm_disks, data_written_during_a_downgrade_wins_and_the_older_disk_is_kept) {
  const auto files = files_of(vm_with_disk(5, "db"), test_cluster);
  store_->hold(files.vm, &files);
  write(open(files), "before");
  fs::remove_all(dir_ / "vms/5");
  old_disk(5, "db", "after");
  const auto path = open(files);
  EXPECT_EQ(head(path, 5), "after");
  ASSERT_TRUE(eventually([&] { return kept().size() == 1; }));
  EXPECT_TRUE(kept()[0].disk());
  EXPECT_EQ(head(dir_ / ("disks/" + uuid_text(kept()[0].id()) + "/data"), 6), "before");
}

TEST_F(vm_disks, an_empty_disk_never_replaces_a_written_one) {
  const auto files = files_of(vm_with_disk(5, "db"), test_cluster);
  write(open(files), "before");
  fs::remove_all(dir_ / "vms/5");
  fs::resize_file(old_disk(5, "db", ""), limits::MiB);
  EXPECT_EQ(head(open(files), 6), "before");
}

TEST_F(vm_disks, an_abandoned_disk_is_never_mistaken_for_its_replacement_on_the_same_node) {
  auto files = files_of(vm_with_disk(5, "db"), test_cluster);
  const auto old = open(files);
  write(old, "rows");
  files.disks = {files.own_disk = random_uuid()};
  const auto now = open(files);
  EXPECT_NE(head(now, 4), "rows");
  EXPECT_FALSE(fs::equivalent(now, old));
  EXPECT_EQ(head(old, 4), "rows");
}

TEST_F(vm_disks, a_manually_restored_disk_is_used_and_the_file_it_replaced_is_kept) {
  auto vm = vm_with_disk(5, "db");
  vm.add_disks()->set_format("raw");
  auto files = files_of(vm, test_cluster);
  files.written = vm_files::place::none;
  store_->hold(files.vm, &files);
  const auto path = open(files);
  write(path, "wrong");
  fs::create_hard_link(path, dir_ / "vms/5/disk.raw");  // as releases up to 0.10.0 did
  ASSERT_TRUE(write_file(path + ".backup", "right", false));
  fs::rename(path + ".backup", path);
  files.written = vm_files::place::disk;
  EXPECT_EQ(head(open(files), 5), "right");
  ASSERT_TRUE(eventually([&] { return kept().size() == 1; }));
  EXPECT_EQ(head(dir_ / ("disks/" + uuid_text(kept()[0].id()) + "/data"), 5), "wrong");
}

TEST_F(vm_disks, the_links_of_earlier_releases_are_removed_but_no_only_copy) {
  const auto path = open(files_of(vm_with_disk(5, "db"), test_cluster));
  write(path, "rows");
  fs::create_hard_link(path, dir_ / "vms/5/disk.raw");
  const auto only = old_disk(6, "web", "pages");
  fs::create_hard_link(only, dir_ / "made by cp -al");
  store_->stop();
  store_ = std::make_unique<vm_store>(dir_.path());
  ASSERT_TRUE(store_->start());
  EXPECT_FALSE(fs::exists(dir_ / "vms/5/disk.raw"));
  EXPECT_EQ(head(path, 4), "rows");
  EXPECT_EQ(head(only, 5), "pages");
}

TEST_F(vm_disks, a_lost_disk_is_recreated_from_the_link_of_an_earlier_release) {
  auto files = files_of(vm_with_disk(5, "db"), test_cluster);
  const auto path = open(files);
  fs::create_hard_link(path, dir_ / "vms/5/disk.raw");
  write(path, "rows");
  fs::remove_all(fs::path{path}.parent_path());
  files.written = vm_files::place::disk;
  EXPECT_EQ(head(open(files), 4), "rows");
}

TEST_F(vm_disks, files_from_the_first_release_get_the_vms_ids_before_its_next_start) {
  old_disk(5, "db", "rows");
  const auto files = files_of(vm_with_disk(5, "db"), test_cluster);
  ASSERT_TRUE(store_->adopt(files));
  // The VM was deleted while its node was down.
  EXPECT_TRUE(removes({uuid_of(files.uuid)}));
  EXPECT_TRUE(removes({uuid_of(files.disks[0])}));
  EXPECT_TRUE(fs::is_empty(dir_ / "vms"));
  EXPECT_TRUE(fs::is_empty(dir_ / "disks"));
}

TEST_F(vm_disks, files_are_reported_as_removed_only_after_the_store_has_scanned_for_them) {
  for (std::uint64_t id = 1; id <= 8; ++id) {  // each round races with the initial scan
    begin();
    old_disk(id, "db", "rows");
    const auto files = files_of(vm_with_disk(id, "db"), test_cluster);
    ASSERT_TRUE(store_->adopt(files));
    ASSERT_TRUE(removes({uuid_of(files.uuid)}));
    ASSERT_TRUE(fs::is_empty(dir_ / "vms")) << "VM " << id;
  }
}

TEST_F(vm_disks, ids_are_stable_and_differ_between_vms) {
  const auto old = files_of(vm_with_disk(5, "db"), test_cluster);
  EXPECT_EQ(old.uuid, files_of(vm_with_disk(5, "db"), test_cluster).uuid);
  EXPECT_NE(old.uuid, old.disks[0]);
  EXPECT_NE(old.uuid, files_of(vm_with_disk(6, "db"), test_cluster).uuid);
  EXPECT_NE(old.uuid, files_of(vm_with_disk(5, "db"), cluster_id{78}).uuid);
  auto again = vm_with_disk(5, "db");
  again.set_created_index(51);
  EXPECT_NE(old.disks[0], files_of(again, test_cluster).disks[0]) << "a cluster that reuses VM IDs";
  EXPECT_EQ(uuid_text(uuid_of(old.uuid)), old.uuid);

  auto vm = vm_with_disk(5, "db");
  vm.set_uuid(std::string(16, '\x01'));
  vm.add_disks()->set_image("/images/debian.raw");
  vm.add_disks()->set_id(std::string(16, '\xAB'));
  const auto files = files_of(vm, test_cluster);
  EXPECT_EQ(files.uuid, "01010101-0101-0101-0101-010101010101");
  EXPECT_EQ(files.disks, std::vector<std::string>{"abababab-abab-abab-abab-abababababab"});
}

TEST_F(vm_disks, files_without_a_vm_on_this_node_are_listed_and_removed_on_request) {
  const auto db = files_of(vm_with_disk(5, "db"), test_cluster);
  const auto web = files_of(vm_with_disk(6, "web"), test_cluster);
  store_->hold(db.vm, &db);
  store_->hold(web.vm, &web);
  write(open(db), std::string(100'000, 'x'));
  open(web);
  ASSERT_TRUE(eventually([&] { return store_->kept() != nullptr; }));
  EXPECT_TRUE(kept().empty()) << "both VMs are on this node";
  store_->release(db.vm);
  ASSERT_TRUE(eventually([&] { return kept().size() == 2; }));
  EXPECT_TRUE(kept()[0].disk());
  EXPECT_EQ(uuid_text(kept()[0].id()), db.disks[0]);
  EXPECT_EQ(kept()[0].vm(), "db");
  EXPECT_GE(kept()[0].bytes(), 100'000U);
  EXPECT_EQ(uuid_text(kept()[1].id()), db.uuid);
  EXPECT_LT(kept()[1].bytes(), 100'000U) << "the disk is counted only once";

  EXPECT_TRUE(removes({uuid_of(db.disks[0])}));
  EXPECT_TRUE(fs::exists(dir_ / "vms/5"));
  EXPECT_TRUE(removes({uuid_of(db.uuid)}));
  EXPECT_FALSE(fs::exists(dir_ / "vms/5"));
  // The files of a VM that is on this node are never removed, even on request.
  store_->remove_set_aside({uuid_of(web.disks[0]), uuid_of(db.uuid)});
  ASSERT_TRUE(eventually([&] {
    return store_->kept()->removed == std::vector<std::string>{uuid_of(db.uuid)} && kept().empty();
  }));
  EXPECT_TRUE(fs::exists(dir_ / ("disks/" + web.disks[0] + "/data")));
}

TEST_F(vm_disks, a_stale_removal_does_not_delete_a_replica_that_was_assigned_again) {
  const auto files = files_of(vm_with_disk(5, "db"), test_cluster);
  open(files);
  store_->release(vm_id{5});
  const auto directory = dir_ / ("disks/" + files.disks[0]);
  ASSERT_TRUE(disks::write_stamp(directory, {8, replication::stamp::condition::complete}));
  const auto id = uuid_of(files.disks[0]);
  const auto work = uuid_of(files.uuid);
  // The removal was decided at index 7. The replica's stamp is from index 8, which this node has
  // not applied yet.
  store_->remove_set_aside({encode_replica_removal(id, 7), work});
  ASSERT_TRUE(eventually(
      [&] { return store_->kept() && store_->kept()->removed == std::vector<std::string>{work}; }));
  EXPECT_TRUE(fs::exists(directory + "/data"));
  EXPECT_TRUE(removes({encode_replica_removal(id, 8)}));
  EXPECT_FALSE(fs::exists(directory));
}

TEST_F(vm_disks, a_disk_that_a_cancelled_start_has_left_unfinished_is_removed_on_request) {
  const auto removed = random_uuid();
  const auto being_created = random_uuid();
  for (const auto& id : {removed, being_created}) write_disk(dir_ / ("disks/" + id), 1, "created");
  EXPECT_TRUE(removes({uuid_of(removed)}));
  EXPECT_FALSE(fs::exists(dir_ / ("disks/" + removed)));
  EXPECT_TRUE(fs::exists(dir_ / ("disks/" + being_created + "/created")));
  EXPECT_TRUE(kept().empty());
}

TEST_F(vm_disks, deleting_a_vm_removes_a_disk_that_was_created_but_never_opened) {
  const auto files = files_of(vm_with_disk(5, "db"), test_cluster);
  const fs::path created = path_of_created_disk(dir_.path(), files.own_disk);
  write_disk(created.parent_path(), 1, created.filename().c_str());
  ASSERT_TRUE(fs::exists(created));
  ASSERT_TRUE(store_->remove(files));
  EXPECT_FALSE(fs::exists(created));
  EXPECT_TRUE(eventually([&] { return fs::is_empty(dir_ / "trash"); }));
}

TEST_F(vm_disks, deleting_a_vm_removes_its_files_but_not_those_of_an_earlier_vm) {
  old_disk(5, "older", "rows");
  const auto files = files_of(vm_with_disk(5, "db"), test_cluster);
  ASSERT_TRUE(store_->remove(files)) << "the VM was never on this node";
  EXPECT_TRUE(fs::exists(dir_ / "vms/5/disk.raw"));
  open(files);
  ASSERT_TRUE(store_->remove(files));
  EXPECT_FALSE(fs::exists(dir_ / "vms/5"));
  EXPECT_TRUE(eventually([&] { return fs::is_empty(dir_ / "trash"); }));
  EXPECT_TRUE(fs::is_empty(dir_ / "disks"));
  // An earlier scan may have seen the directory while it was being written or set aside.
  EXPECT_TRUE(eventually([&] {
    const auto all = kept();
    return all.size() == 1 && all[0].vm() == "older" && all[0].disk();
  })) << "the first release stored disks in the VM's directory";
}

TEST_F(vm_disks, deleting_with_keep_disks_keeps_current_disks_and_removes_abandoned_ones) {
  auto vm = vm_with_disk(5, "db");
  vm.add_disks()->set_id(std::string(uuid_bytes, 'd'));
  const auto before = files_of(vm, test_cluster);
  open(before);
  // The VM was started with a new, empty disk.
  vm.mutable_disks(0)->set_id(std::string(uuid_bytes, 'e'));
  vm.add_given_up_files(std::string(uuid_bytes, 'd'));
  vm.set_keep_disks(true);
  const auto files = files_of(vm, test_cluster);
  open(files);
  ASSERT_TRUE(store_->remove(files));
  EXPECT_TRUE(eventually([&] { return !fs::exists(dir_ / ("disks/" + before.own_disk)); }));
  EXPECT_TRUE(fs::exists(dir_ / ("disks/" + files.own_disk + "/data")));
}

TEST_F(vm_disks, a_detached_disk_from_the_first_release_survives_deletion_of_its_vm) {
  auto vm = vm_with_disk(5, "db");
  const auto path = open(files_of(vm, test_cluster));
  // The detached disk keeps the ID that was derived from this VM's ID.
  vm.mutable_spec()->clear_disk_bytes();
  const auto files = files_of(vm, test_cluster);
  EXPECT_TRUE(files.disks.empty());
  ASSERT_TRUE(store_->remove(files));
  EXPECT_TRUE(fs::exists(path));
}

TEST_F(vm_disks, a_disk_keeps_its_data_when_it_is_attached_to_another_vm) {
  auto db = vm_with_disk(5, "db");
  auto& disk = *db.add_disks();
  disk.set_id(std::string(uuid_bytes, 'd'));
  disk.set_name("data");
  disk.set_bytes(limits::MiB);
  const auto files = files_of(db, test_cluster);
  ASSERT_EQ(files.attached.size(), 1U);
  ASSERT_TRUE(store_->open_directory(files));
  const auto opened = store_->open_attached(files);
  ASSERT_TRUE(opened) << opened.error().message;
  EXPECT_EQ(opened->at(0).name, "data");
  const auto path = opened->at(0).path;
  EXPECT_EQ(fs::file_size(path), limits::MiB);
  write(path, "rows");
  store_->hold(files.vm, &files);

  auto web = vm_with_disk(6, "web");
  disk.set_format("raw");
  disk.set_bytes(2 * limits::MiB);
  *web.add_disks() = disk;
  const auto next = files_of(web, test_cluster);
  store_->hold(next.vm, &next);  // held before any file is opened
  db.clear_disks();
  const auto left = files_of(db, test_cluster);
  ASSERT_TRUE(store_->remove(left)) << "deletes the VM that the disk was attached to";
  store_->release(left.vm);
  ASSERT_TRUE(store_->open_directory(next));
  ASSERT_TRUE(store_->open_attached(next));
  EXPECT_EQ(fs::file_size(path), limits::MiB) << "opening a disk never grows it";
  ASSERT_TRUE(store_->grow(next.attached.at(0).id, 2 * limits::MiB));
  ASSERT_TRUE(store_->grow(next.attached.at(0).id, limits::MiB));
  EXPECT_EQ(head(path, 4), "rows");
  EXPECT_EQ(fs::file_size(path), 2 * limits::MiB);
  fs::remove_all(fs::path{path}.parent_path());
  const auto lost = store_->open_attached(next);
  ASSERT_FALSE(lost) << "a disk that was written to is never recreated";
  EXPECT_EQ(lost.error().code, errc::not_found);
}

TEST_F(vm_disks, a_removal_interrupted_by_a_crash_is_finished_at_the_next_start) {
  store_.reset();
  fs::create_directories(dir_ / "trash/half/work/deep");
  ASSERT_TRUE(write_file(dir_ / "trash/half/data", "half of it", false));
  begin();
  EXPECT_TRUE(eventually([&] { return fs::is_empty(dir_ / "trash"); }));
}

TEST_F(vm_disks, the_list_of_kept_files_is_limited_but_a_removal_is_not) {
  std::vector<std::string> ids;
  for (std::uint64_t id = 1; id <= limits::kept_files_max + 5; ++id) {
    const auto files = files_of(vm_with_disk(id, "vm"), test_cluster);
    const std::string directory = dir_ / ("vms/" + std::to_string(id));
    const vm_record record{.vm = id, .name = files.name, .uuid = files.uuid};
    fs::create_directories(directory);
    ASSERT_TRUE(write_file(directory + "/vm.json", encode(record), false));
    ids.push_back(uuid_of(files.uuid));
  }
  begin();
  EXPECT_TRUE(eventually([&] { return kept().size() == limits::kept_files_max; }));
  EXPECT_TRUE(removes(ids));
  EXPECT_TRUE(fs::is_empty(dir_ / "vms"));
}

TEST_F(vm_disks, a_replica_for_a_vm_on_another_node_is_not_listed_as_kept) {
  const auto replica = files_of(vm_with_disk(5, "db"), test_cluster).own_disk;
  const auto other = files_of(vm_with_disk(6, "old"), test_cluster).own_disk;
  for (const auto& disk : {replica, other}) write_disk(dir_ / ("disks/" + disk), 0);
  store_->set_replicas(vm_id{5}, {replica});
  EXPECT_TRUE(eventually([&] { return kept().size() == 1 && kept()[0].id() == uuid_of(other); }));
  store_->set_replicas(vm_id{5}, {});
  EXPECT_TRUE(eventually([&] { return kept().size() == 2; }))
      << "the replica is not assigned to this node";
}

// ---------------------------------------------------------------- disk usage charged to a node

TEST_F(vm_disks, usage_counts_allocated_bytes_of_disks_and_replicas_but_not_kept_files) {
  const auto mib = [&] { return charged_disk_bytes(dir_.path()) / limits::MiB; };
  EXPECT_EQ(mib(), 0U);
  const auto here = files_of(vm_with_disk(5, "db"), test_cluster);
  const auto replica = files_of(vm_with_disk(6, "web"), test_cluster).own_disk;
  const auto old = files_of(vm_with_disk(7, "old"), test_cluster).own_disk;
  store_->hold(here.vm, &here);  // first, or a scan could list the new disk as kept
  open(here, limits::GiB);
  store_->set_replicas(vm_id{6}, {replica});
  write_disk(dir_ / ("disks/" + here.own_disk), 2);
  EXPECT_EQ(mib(), 2U) << "two hard links count as one file";
  write_disk(dir_ / ("disks/" + replica), 4);
  EXPECT_TRUE(eventually([&] { return mib() == 6U; }));
  write_disk(dir_ / "vms/8", 8, "disk.raw");  // the first release stores disks only here
  EXPECT_TRUE(eventually([&] { return mib() == 14U; }));
  write_disk(dir_ / ("disks/" + old), 16);
  store_->settled();
  EXPECT_TRUE(eventually([&] { return mib() == 14U; })) << "kept files are not charged";
  store_.reset();
  EXPECT_EQ(mib(), 14U) << "the usage is the same without a running store";
}

TEST_F(vm_disks, nothing_is_listed_until_the_nodes_vms_are_known) {
  open(files_of(vm_with_disk(5, "db"), test_cluster));
  store_ = std::make_unique<vm_store>(dir_.path());
  ASSERT_TRUE(store_->start());
  store_->release(vm_id{7});
  EXPECT_EQ(store_->kept(), nullptr);
  store_->settled();
  EXPECT_TRUE(eventually([&] { return store_->kept() && store_->kept()->list.size() == 2; }));
}

}  // namespace
}  // namespace blixard::vm
