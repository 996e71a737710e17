// Tests one node's image store: which files it keeps or deletes, its jobs, and creating disks from
// images.
#include <gtest/gtest.h>
#include <sys/resource.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <functional>
#include <future>
#include <optional>
#include <string>
#include <thread>

#include "messages/proto.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/images/chunk.hpp"
#include "runtime/images/image_store.hpp"

namespace blixard::images {
namespace {

namespace fs = std::filesystem;

struct one_node : ::testing::Test {
  fs::path directory = fs::temp_directory_path() / ("blixard-images." + std::to_string(::getpid()));
  std::optional<image_store> node_store;

  void SetUp() override { fs::create_directories(directory / "images"); }
  void TearDown() override {
    node_store.reset();
    fs::remove_all(directory);
  }
  void start(std::chrono::seconds forget_after, cluster_id cluster = cluster_id{7}) {
    node_store.emplace(image_store::settings{.data_dir = directory.string(),
                                             .self = node_id{1},
                                             .propose = [](const auto&...) {},
                                             .forget_after = forget_after});
    ASSERT_TRUE(node_store->start(cluster));
  }
  /// Stores an image file with this content and returns its hash.
  std::string put(const std::string& content) const {
    const auto path = directory / "images" / "job-1";
    std::ofstream(path) << content;
    const auto hash = hash_file(path.string(), [](std::uint64_t) { return true; }).value();
    fs::rename(path, directory / "images" / hex_encode(hash));
    return hash;
  }
  [[nodiscard]] bool has(const std::string& hash) const {
    return fs::exists(directory / "images" / hex_encode(hash));
  }
  void refresh(const std::string& hash, bool is_current = true) {
    pb::Node self;
    self.set_id(1);
    self.set_state(pb::NODE_READY);
    self.set_incarnation(3);
    pb::Image image;
    image.set_name("web");
    image.add_files()->set_hash(hash);
    node_store->refresh({image}, {self}, is_current);
  }
};

TEST_F(one_node, an_image_must_leave_a_twentieth_of_the_file_system_or_one_gibibyte_free) {
  const auto space = fs::space(directory);
  const auto reserve = std::min<std::uint64_t>(space.capacity / 20, limits::GiB);
  if (space.available < 2 * reserve) GTEST_SKIP() << "the file system is nearly full";
  EXPECT_TRUE(check_free_space(directory, space.available - reserve * 5 / 4));
  const auto refused = check_free_space(directory, space.available - reserve * 3 / 4);
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, errc::disk_full);
}

TEST_F(one_node, the_hash_matches_sha256sum) {
  EXPECT_EQ(hex_encode(put("abc")),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
}

TEST_F(one_node, unreferenced_files_are_deleted_after_a_delay) {
  const auto named = put("named");
  const auto unknown = put("of a later state of the cluster");
  start(std::chrono::seconds{0});
  const auto other = put("other");
  node_store->tick();
  EXPECT_TRUE(has(other)) << "the store has not received the image list yet";
  refresh(named);
  node_store->tick();
  EXPECT_TRUE(has(named));
  EXPECT_FALSE(has(other));
  EXPECT_TRUE(has(unknown)) << "the file existed before the store started";
}

TEST_F(one_node, a_file_is_reported_for_every_image_that_has_it) {
  const auto hash = put("shared");
  start(std::chrono::seconds{60});
  pb::Node self;
  self.set_id(1);
  self.set_state(pb::NODE_READY);
  self.set_incarnation(3);
  pb::Image image;
  image.set_name("debian");
  image.add_files()->set_hash(hash);
  auto snapshot = image;
  snapshot.set_name("web@never-started");
  image.mutable_files(0)->add_nodes(1);
  node_store->refresh({image}, {self}, true);
  EXPECT_FALSE(node_store->updates());
  node_store->refresh({image, snapshot}, {self}, true);
  const auto report = node_store->updates();
  ASSERT_TRUE(report);
  EXPECT_EQ(report->image_files().here(0), hash);
}

TEST_F(one_node, after_a_restart_a_deleted_images_file_is_removed_only_in_the_same_cluster) {
  const auto deleted = put("deleted");
  for (const std::uint64_t cluster : {8, 7}) {
    start(std::chrono::seconds{0});
    refresh(deleted);
    node_store->tick();
    start(std::chrono::seconds{0}, cluster_id{cluster});
    refresh("another", false);
    node_store->tick();
    EXPECT_TRUE(has(deleted)) << "the node's state may be out of date";
    refresh("another");
    node_store->tick();
    EXPECT_EQ(has(deleted), cluster != 7);
  }
}

TEST_F(one_node, a_file_that_was_stored_just_before_a_crash_belongs_to_the_cluster) {
  start(std::chrono::seconds{0});
  const std::string hash(sha256::bytes, 'h');
  const auto fetched = directory / "images" / "job-1";
  std::ofstream(fetched) << "fetched";
  ASSERT_TRUE(store{directory.string()}.place(fetched, hash));
  start(std::chrono::seconds{0});
  refresh("another");
  node_store->tick();
  EXPECT_FALSE(has(hash));
}

TEST_F(one_node, temporary_files_that_cannot_be_resumed_are_deleted_at_startup) {
  const auto upload = jobs::upload_prefix() + "0000000000000007";
  const std::vector<std::string> useless{"making-D", "job-1", "saved-1", "upload-0011-7",
                                         "raw-1-ab"};
  const std::vector<std::string> should_continue{upload, "fetch-ab", "disk-D", "backup-01"};
  for (const auto* all : {&useless, &should_continue})
    for (const auto& name : *all) std::ofstream(directory / "images" / name) << "some of it";
  start(std::chrono::seconds{60});
  for (const auto& name : useless) EXPECT_FALSE(fs::exists(directory / "images" / name)) << name;
  for (const auto& name : should_continue)
    EXPECT_TRUE(fs::exists(directory / "images" / name)) << name;
}

/// A node whose proposals are never answered, so adding an image never completes.
struct busy_node : one_node {
  void SetUp() override {
    one_node::SetUp();
    start_with_client_timeout(std::chrono::minutes{5});
    std::ofstream(directory / "disk.raw") << std::string(1 << 20, '\1');
  }
  void start_with_client_timeout(std::chrono::milliseconds timeout) {
    node_store.emplace(image_store::settings{.data_dir = directory.string(),
                                             .self = node_id{1},
                                             .propose = [](const auto&...) {},
                                             .timeout = timeout});
    ASSERT_TRUE(node_store->start(cluster_id{7}));
  }
  pb::Answer add(const std::string& path) {
    pb::Query q;
    q.mutable_job_start()->set_id(5);
    q.mutable_job_start()->mutable_image()->set_name("web");
    q.mutable_job_start()->mutable_image()->set_path(path);
    return node_store->answer(q);
  }
  pb::Job job() {
    pb::Query q;
    q.set_job_show(5);
    return node_store->answer(q).job();
  }
  errc wait_for_job(std::chrono::milliseconds between) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes{1};
    while (std::chrono::steady_clock::now() < deadline) {
      std::this_thread::sleep_for(between);
      if (const auto now = job(); now.ended()) return static_cast<errc>(now.error());
    }
    return errc::ok;
  }
};

TEST_F(busy_node, an_upload_cannot_be_written_to_once_its_job_has_started) {
  pb::Query chunk;
  chunk.mutable_upload()->set_id(9);
  chunk.mutable_upload()->set_data(std::string(4096, '\1'));
  ASSERT_EQ(node_store->answer(chunk).job().done_bytes(), 4096U);
  pb::Query q;
  q.mutable_job_start()->set_id(5);
  q.mutable_job_start()->mutable_image()->set_name("web");
  q.mutable_job_start()->mutable_image()->set_upload(9);
  ASSERT_EQ(node_store->answer(q).error(), 0U);
  chunk.mutable_upload()->set_offset(4096);
  EXPECT_EQ(node_store->answer(chunk).job().done_bytes(), 0U);
}

TEST_F(busy_node, an_upload_skips_holes_but_cannot_outgrow_the_file_system) {
  pb::Query chunk;
  chunk.mutable_upload()->set_id(9);
  chunk.mutable_upload()->set_data(std::string(4096, '\1'));
  chunk.mutable_upload()->set_zeroes(limits::MiB);
  const auto first = node_store->answer(chunk).job();
  EXPECT_TRUE(first.accepts_zeroes());
  EXPECT_EQ(first.done_bytes(), 4096 + limits::MiB);
  EXPECT_EQ(node_store->answer(chunk).job().done_bytes(), first.done_bytes()) << "a repeated chunk";
  chunk.mutable_upload()->set_offset(first.done_bytes());
  chunk.mutable_upload()->set_zeroes(UINT64_MAX);
  EXPECT_EQ(static_cast<errc>(node_store->answer(chunk).error()), errc::disk_full);
}

TEST_F(busy_node, cancels_a_job_that_the_client_stops_polling) {
  start_with_client_timeout(std::chrono::milliseconds{300});
  ASSERT_EQ(add((directory / "disk.raw").string()).error(), 0U);
  // Each poll restarts the timeout, which the job checks once a second.
  EXPECT_EQ(wait_for_job(std::chrono::milliseconds{1500}), errc::cancelled);
}

TEST_F(busy_node, cancels_a_job_on_request) {
  ASSERT_EQ(add((directory / "disk.raw").string()).error(), 0U);
  ASSERT_FALSE(job().ended());
  pb::Query q;
  q.set_job_end(5);
  ASSERT_EQ(node_store->answer(q).error(), 0U);
  EXPECT_EQ(wait_for_job(std::chrono::milliseconds{50}), errc::cancelled);
}

TEST_F(busy_node, rejects_a_file_that_exceeds_the_free_space_by_its_size_alone) {
  const auto large = directory / "large.raw";
  std::ofstream(large) << std::string(1000, '\1');
  fs::resize_file(large, 1ULL << 43U);  // a sparse 8 TiB file; hashing it would take hours
  ASSERT_EQ(add(large.string()).error(), 0U);
  EXPECT_EQ(wait_for_job(std::chrono::milliseconds{50}), errc::disk_full);
  pb::Query q;
  q.mutable_upload()->set_id(9);
  q.mutable_upload()->set_total(1ULL << 43U);
  EXPECT_EQ(static_cast<errc>(node_store->answer(q).error()), errc::disk_full)
      << "rejected before any data is sent";
}

/// The VM "web" is not placed on any node. This node has a replica of its disk, which contains
/// data.
struct unplaced_vm : one_node {
  pb::Vm vm;
  std::function<void()> after_lookup = [] {};

  void SetUp() override {
    one_node::SetUp();
    vm.mutable_spec()->set_name("web");
    vm.mutable_spec()->set_disk_bytes(4096);
    auto& disk = *vm.add_disks();
    disk.set_id(std::string(16, 'd'));
    disk.set_format("raw");
    disk.add_copies()->set_node(1);
    fs::create_directories(file().parent_path());
    std::ofstream(file()) << "written";
    const auto look_up = [this](const pb::Query&, const auto& done) {
      pb::Answer a;
      *a.mutable_vm() = vm;
      after_lookup();
      done(a);
    };
    node_store.emplace(image_store::settings{
        .data_dir = directory.string(), .self = node_id{1}, .look_up = look_up});
    ASSERT_TRUE(node_store->start(cluster_id{7}));
  }
  [[nodiscard]] fs::path file() const {
    return directory / "disks" / vm::files_of(vm, cluster_id{7}).own_disk / "data";
  }
  pb::Job run_backup() {
    pb::Query q;
    q.mutable_job_start()->set_id(5);
    q.mutable_job_start()->mutable_snapshot()->set_vm("web");
    while (!node_store->answer(q).job().ended()) std::this_thread::yield();
    return node_store->answer(q).job();
  }
  void expect_error(errc code, const std::string& expected) {
    const auto job = run_backup();
    EXPECT_EQ(static_cast<errc>(job.error()), code);
    EXPECT_NE(job.message().find(expected), std::string::npos) << job.message();
    for (const auto& file : fs::directory_iterator{directory / "images"})
      EXPECT_EQ(file.path().filename(), "owner");
  }
};

TEST_F(unplaced_vm, is_backed_up_at_the_current_size_of_its_disk) {
  const auto job = run_backup();
  ASSERT_EQ(job.image().files_size(), 1) << job.message();
  const auto copy = store{directory.string()}.path_of(job.image().files(0).hash());
  EXPECT_EQ(fs::file_size(copy), 4096U);
  std::string begin(7, ' ');
  std::ifstream(copy).read(begin.data(), 7);
  EXPECT_EQ(begin, "written");
}

TEST_F(unplaced_vm, the_backup_is_discarded_if_the_vm_starts_during_it) {
  after_lookup = [this] { vm.set_generation(vm.generation() + 1); };
  expect_error(errc::conflict, "was started or changed");
}

TEST_F(unplaced_vm, is_not_backed_up_from_an_out_of_date_replica) {
  vm.mutable_disks(0)->mutable_copies(0)->set_state(pb::Disk::COPY_OUT);
  expect_error(errc::invalid_state, "no in-sync replica");
}

TEST_F(unplaced_vm, a_process_vm_is_rejected) {
  vm.mutable_spec()->set_backend(pb::BACKEND_PROCESS);
  expect_error(errc::invalid_state, "is a process");
}

/// Node 2 has a replica too, and the cluster state records stamp 4 for both replicas.
struct replicated_vm : unplaced_vm {
  using condition = replication::stamp::condition;
  void stamp(std::uint64_t generation, condition is) {
    vm.mutable_disks(0)->add_copies()->set_node(2);
    for (auto& replica : *vm.mutable_disks(0)->mutable_copies()) replica.set_stamp(4);
    ASSERT_TRUE(disks::write_stamp(file().parent_path().string(), {generation, is, 0}));
  }
};

TEST_F(replicated_vm, is_not_backed_up_from_a_replica_with_an_older_stamp) {
  stamp(3, condition::complete);
  expect_error(errc::invalid_state, "is older than expected");
}

TEST_F(replicated_vm, is_not_backed_up_from_a_partly_resynchronised_replica) {
  stamp(4, condition::inconsistent);
  expect_error(errc::invalid_state, "only partly resynchronised");
}

TEST_F(replicated_vm, is_backed_up_from_the_local_replica_if_stopped_on_another_node) {
  stamp(4, condition::complete);
  vm.set_node(2);
  vm.set_desired(pb::DESIRED_STOPPED);
  vm.set_phase(pb::PHASE_STOPPED);
  const auto job = run_backup();
  EXPECT_EQ(job.image().files_size(), 1) << job.message();
}

TEST_F(unplaced_vm, a_missing_disk_file_is_not_treated_as_an_empty_disk) {
  fs::remove(file());
  expect_error(errc::invalid_state, "is missing on this node");
}

TEST_F(one_node, reports_its_files_to_the_cluster) {
  const auto here = put("here");
  start(std::chrono::seconds{60});
  EXPECT_FALSE(node_store->updates());
  refresh(here);
  const auto update = node_store->updates();
  ASSERT_TRUE(update);
  EXPECT_EQ(update->image_files().incarnation(), 3U);
  ASSERT_EQ(update->image_files().here_size(), 1);
  EXPECT_EQ(update->image_files().here(0), here);
}

TEST_F(one_node, a_disk_is_created_from_an_image_at_the_requested_size) {
  const auto hash = put("a disk");
  start(std::chrono::seconds{60});
  refresh(hash);
  std::promise<error> made;
  node_store->make_disks({{.disk = "D", .hash = hash, .format = "raw", .bytes = 4096}},
                         [&](const vm::disk_progress& updates) {
                           if (updates.ended) made.set_value(updates.failure);
                         });
  const auto failure = made.get_future().get();
  EXPECT_EQ(failure.code, errc::ok) << failure.message;
  const auto disk = vm::path_of_created_disk(directory.string(), "D");
  ASSERT_EQ(fs::file_size(disk), 4096U);
  std::string begin(6, ' ');
  std::ifstream(disk).read(begin.data(), 6);
  EXPECT_EQ(begin, "a disk");
}

TEST_F(one_node, a_file_is_not_used_before_its_checksum_is_known) {
  start(std::chrono::seconds{60});
  refresh("an older image");
  const auto hash = put("a disk");
  std::ofstream(directory / "images" / hex_encode(hash)) << "rotten";
  std::promise<error> made;
  node_store->make_disks({{.disk = "D", .hash = hash, .format = "raw", .bytes = 4096}},
                         [&](const vm::disk_progress& updates) {
                           if (updates.ended) made.set_value(updates.failure);
                         });
  auto result = made.get_future();
  const auto has_ended = [&] {
    node_store->tick();
    return result.wait_for(std::chrono::milliseconds{100}) == std::future_status::ready;
  };
  ASSERT_FALSE(has_ended());
  refresh(hash);
  while (!has_ended()) continue;
  EXPECT_NE(result.get().message.find("is damaged"), std::string::npos);
}

TEST_F(one_node, a_file_that_cannot_be_opened_is_not_damaged) {
  start(std::chrono::seconds{60});
  const auto hash = put("a disk");
  refresh(hash);
  const auto make_disk = [&] {
    std::promise<error> made;
    node_store->make_disks({{.disk = "D", .hash = hash, .format = "raw", .bytes = 4096}},
                           [&](const vm::disk_progress& updates) {
                             if (updates.ended) made.set_value(updates.failure);
                           });
    auto result = made.get_future();
    while (result.wait_for(std::chrono::milliseconds{100}) != std::future_status::ready)
      node_store->tick();
    return result.get();
  };
  rlimit before{};
  ::getrlimit(RLIMIT_NOFILE, &before);
  const rlimit none{0, before.rlim_max};
  ::setrlimit(RLIMIT_NOFILE, &none);
  const auto failure = make_disk();
  ::setrlimit(RLIMIT_NOFILE, &before);
  EXPECT_EQ(failure.system_code, EMFILE) << failure.message;
  EXPECT_EQ(make_disk().code, errc::ok);
}

TEST_F(one_node, a_cancelled_request_for_a_disk_is_dropped) {
  start(std::chrono::seconds{60});
  int updates = 0;
  node_store->make_disks({{.disk = "D", .hash = std::string(32, 'h'), .format = "raw"}},
                         [&](const vm::disk_progress&) { ++updates; });
  node_store->tick();
  node_store->cancel_disks("D");
  node_store->tick();
  EXPECT_EQ(updates, 1);
}

TEST_F(one_node, a_qcow2_image_is_unpacked_once_for_all_its_disks) {
  const auto raw = (directory / "raw").string();
  std::ofstream(raw) << std::string(70'000, 'x');
  const auto packed = directory / "images" / "job-1";
  const auto command = "qemu-img convert -c -O qcow2 " + raw + " " + packed.string();
  if (std::system(command.c_str()) != 0) GTEST_SKIP() << "there is no qemu-img";  // NOLINT
  const auto hash = hash_file(packed.string(), [](std::uint64_t) { return true; }).value();
  const auto image = directory / "images" / hex_encode(hash);
  fs::rename(packed, image);
  start(std::chrono::seconds{60});
  refresh(hash);
  for (const std::string id : {"first", "second"}) {
    std::promise<error> made;
    node_store->make_disks({{.disk = id, .hash = hash, .format = "qcow2", .bytes = 1 << 20}},
                           [&](const vm::disk_progress& updates) {
                             if (updates.ended) made.set_value(updates.failure);
                           });
    const auto failure = made.get_future().get();
    ASSERT_EQ(failure.code, errc::ok) << failure.message;
    std::string begin(70'000, ' ');
    std::ifstream(vm::path_of_created_disk(directory.string(), id)).read(begin.data(), 70'000);
    EXPECT_EQ(begin, std::string(70'000, 'x'));
    std::ofstream(image) << "what the second one does not need";
  }
}

TEST_F(one_node, a_chunk_includes_the_offset_of_its_data) {
  const auto path = directory / "images" / "job-1";
  std::ofstream(path).seekp(1 << 20) << "data behind a hole";
  const auto hash = hash_file(path.string(), [](std::uint64_t) { return true; }).value();
  fs::rename(path, directory / "images" / hex_encode(hash));
  start(std::chrono::seconds{60});
  pb::FileRead wanted;
  wanted.set_hash(hash);
  wanted.set_offset((1 << 20) + 5);
  wanted.set_bytes(6);
  const auto answer = node_store->read(wanted, buffer::make(chunk_head_max + 6));
  pb::Answer complete;
  ASSERT_TRUE(parse(complete, answer)) << "the chunk should parse as an ordinary answer";
  EXPECT_EQ(complete.node(), 1U);
  EXPECT_EQ(complete.piece().data(), "behind");
  const auto seen = chunk_in(answer.bytes());
  ASSERT_TRUE(seen);
  EXPECT_EQ(seen->data, "behind");
  EXPECT_EQ(seen->offset, wanted.offset());
  EXPECT_EQ(seen->total, (1U << 20) + 18);
  wanted.set_offset(0);
  EXPECT_GE(chunk_in(node_store->read(wanted, buffer::make(200)).bytes())->offset, 6U)
      << "the hole should be skipped";
  wanted.set_hash(std::string(32, 'x'));
  EXPECT_FALSE(chunk_in(node_store->read(wanted, buffer::make(200)).bytes()))
      << "an unknown hash is an error";
}

TEST_F(one_node, reading_one_backup_file_keeps_the_others_from_expiring) {
  const auto next = directory / "images" / "backup-02";
  const auto long_ago = fs::file_time_type::clock::now() - std::chrono::minutes{9};
  for (const auto& file : {directory / "images" / "backup-01", next}) {
    std::ofstream(file) << "a disk";
    fs::last_write_time(file, long_ago);
  }
  start(std::chrono::seconds{60});
  pb::FileRead wanted;
  wanted.set_hash("\x01");
  wanted.set_bytes(3);
  ASSERT_TRUE(chunk_in(node_store->read(wanted, buffer::make(200)).bytes()));
  EXPECT_EQ(fs::last_write_time(next), long_ago) << "the read itself has no side effects";
  node_store->was_read(wanted);
  EXPECT_GT(fs::last_write_time(next), long_ago + std::chrono::minutes{8});
  wanted.set_offset(6);
  node_store->was_read(wanted);
  EXPECT_FALSE(fs::exists(directory / "images" / "backup-01")) << "a fully read file is deleted";
  EXPECT_TRUE(fs::exists(next));
}

TEST_F(one_node, a_file_is_also_removed_from_a_pool_that_no_link_points_to) {
  const auto hash = put("twice");
  fs::create_directories(directory / "ssd" / "images");
  fs::create_directories(directory / "pools");
  fs::create_directory_symlink(directory / "ssd", directory / "pools" / "ssd");
  fs::copy_file(directory / "images" / hex_encode(hash),
                directory / "ssd" / "images" / hex_encode(hash));
  const store files{directory.string()};
  files.remove(hash);
  EXPECT_TRUE(files.restore_links().empty());
  EXPECT_FALSE(has(hash));
}

}  // namespace
}  // namespace blixard::images
