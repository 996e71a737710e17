// Tests how a node's jobs appear as cluster tasks: what the node reports, and how it reacts to
// changes in the cluster state.
#include <gtest/gtest.h>
#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "messages/proto.hpp"
#include "runtime/images/chunk.hpp"
#include "runtime/images/image_store.hpp"
#include "runtime/images/local_tasks.hpp"

namespace blixard::images {
namespace {

constexpr std::uint64_t second_ns = 1'000'000'000;

pb::Answer started_as(std::uint64_t id) {
  pb::Answer a;
  a.mutable_tasks()->add_items()->set_id(id);
  return a;
}
pb::Answer failed_with(errc code) {
  pb::Answer a;
  a.set_error(static_cast<std::uint32_t>(code));
  return a;
}
pb::TaskItems one_row(std::uint64_t id, bool cancelled) {
  auto rows = started_as(id).tasks();
  rows.mutable_items(0)->set_cancelled(cancelled);
  return rows;
}

struct task_reporting : ::testing::Test {
  local_tasks all{node_id{1}, 7, {}};
  std::uint64_t number = all.begin({}, principal::of_node(node_id{1}));
  std::uint64_t now = 100 * second_ns;
  std::uint64_t incarnation = 3;

  /// Advances the clock by one second and returns the report that is due, or an empty report if
  /// none is.
  local_tasks::proposal next() {
    const auto due_proposals = all.due_proposals(incarnation, now += second_ns);
    EXPECT_LE(due_proposals.size(), 1U);
    return due_proposals.empty() ? local_tasks::proposal{} : due_proposals.front();
  }
  void set_progress(std::uint64_t done) {
    pb::Task::Progress p;
    p.set_done(done);
    p.set_total(1000);
    all.progress(number, p);
  }
};

TEST_F(task_reporting, repeats_the_start_report_until_acknowledged_before_reporting_the_end) {
  const auto first = next();
  ASSERT_EQ(first.command.task_begin().task().incarnation(), 3U);
  EXPECT_NE(first.command.seq(), 0U);
  set_progress(500);
  all.end(number, make_error(errc::disk_full, "no space"));
  EXPECT_EQ(next().number, 0U) << "the first report may still be acknowledged";
  all.on_answer(first, failed_with(errc::leadership_lost), now);
  EXPECT_EQ(next().command.SerializeAsString(), first.command.SerializeAsString());
  now += 6 * second_ns;
  EXPECT_EQ(next().command.SerializeAsString(), first.command.SerializeAsString());
  all.on_answer(first, started_as(12), now);
  const auto last = next();
  EXPECT_EQ(last.command.task_say().id(), 12U);
  EXPECT_EQ(last.command.task_say().message(), "no space");
  all.on_answer(last, failed_with(errc::no_leader), now);
  all.on_answer(next(), {}, now);
  now += 60 * second_ns;
  EXPECT_EQ(next().number, 0U);
}

TEST_F(task_reporting, reports_the_start_again_with_the_next_incarnation_after_downtime) {
  const auto first = next();
  all.on_answer(first, failed_with(errc::conflict), now);
  incarnation = 4;
  const auto second = next();
  EXPECT_GT(second.command.seq(), first.command.seq());
  EXPECT_EQ(second.command.task_begin().task().incarnation(), 4U);
}

TEST_F(task_reporting, reports_progress_every_tenth_or_every_five_seconds_if_it_changed) {
  all.on_answer(next(), started_as(12), now);
  std::vector<std::uint64_t> reported;
  for (const std::uint64_t done : {10, 120, 130, 140, 150, 160, 170, 170, 170, 170, 170, 170}) {
    set_progress(done);
    const auto report = next();
    if (report.number == 0) continue;
    reported.push_back(report.command.task_say().progress().done());
    all.on_answer(report, {}, now);
  }
  EXPECT_EQ(reported, (std::vector<std::uint64_t>{120, 170}));
}

TEST_F(task_reporting, stops_a_task_that_is_missing_from_a_later_cluster_state) {
  all.on_answer(next(), started_as(12), now);
  all.refresh(log_index{11}, {});
  all.refresh(log_index{13}, one_row(12, false));
  EXPECT_FALSE(all.status_of(number).stop);
  all.refresh(log_index{14}, {});
  EXPECT_EQ(all.status_of(number).stop.value_or(error{}).code, errc::invalid_state);
  EXPECT_FALSE(all.needs_refresh());
}

TEST_F(task_reporting, limits_the_number_of_open_tasks) {
  for (std::size_t i = 1; i < local_tasks::open_max; ++i)
    ASSERT_NE(all.begin({}, principal::of_node(node_id{1})), 0U);
  EXPECT_EQ(all.begin({}, principal::of_node(node_id{1})), 0U);
  all.on_answer(all.due_proposals(incarnation, now).front(), failed_with(errc::quota_exceeded),
                now);
  EXPECT_TRUE(all.status_of(number).is_known) << "the job continues without a cluster task";
  EXPECT_NE(all.begin({}, principal::of_node(node_id{1})), 0U);
}

/// A node with the VM "web". Its snapshots stay in progress until the test completes them.
struct working_node : ::testing::Test {
  std::filesystem::path directory =
      std::filesystem::temp_directory_path() / ("blixard-tasks." + std::to_string(::getpid()));
  std::optional<image_store> node_store;
  std::mutex mutex;  // protects `pending_snapshot`
  std::optional<vm::snapshot_request> pending_snapshot;
  std::uint64_t now = 0;

  void start(std::chrono::milliseconds timeout = std::chrono::minutes{5}) {
    std::filesystem::create_directories(directory / "images");
    const auto look_up = [](const pb::Query&, const auto& done) {
      pb::Answer a;
      a.mutable_vm()->set_node(1);
      done(a);
    };
    const auto snapshot = [this](vm::snapshot_request o) {
      const std::scoped_lock lock{mutex};
      pending_snapshot = std::move(o);
    };
    node_store.emplace(image_store::settings{.data_dir = directory.string(),
                                             .self = node_id{1},
                                             .look_up = look_up,
                                             .snapshot = snapshot,
                                             .timeout = timeout});
    ASSERT_TRUE(node_store->start(cluster_id{7}));
  }
  void TearDown() override {
    node_store.reset();
    std::filesystem::remove_all(directory);
  }

  template <class Holds>
  static bool eventually(const Holds& holds) {
    for (int i = 0; i < 6000 && !holds(); ++i)
      std::this_thread::sleep_for(std::chrono::milliseconds{10});
    return holds();
  }
  /// Acts as the cluster: acknowledges all due reports as task 12. Returns the last reported
  /// command.
  pb::Command acknowledge_reports() {
    return node_store->tasks().with([this](local_tasks& all) {
      pb::Command last;
      for (const auto& report : all.due_proposals(3, now += 10 * second_ns)) {
        all.on_answer(report, started_as(12), now);
        last = report.command;
      }
      return last;
    });
  }
  void cancel() {
    node_store->tasks().with(
        [](local_tasks& all) { all.refresh(log_index{20}, one_row(12, true)); });
    node_store->tick();
  }
  pb::Job take_snapshot(std::uint64_t id, const std::string& name,
                        const std::string& who = "alice") {
    pb::Query q;
    q.mutable_who()->set_name(who);
    q.mutable_job_start()->set_id(id);
    q.mutable_job_start()->set_lasts(!name.empty());
    q.mutable_job_start()->mutable_snapshot()->set_vm("web");
    q.mutable_job_start()->mutable_snapshot()->set_name(name);
    return node_store->answer(q).job();
  }
  pb::Job shown(std::uint64_t id) {
    pb::Query q;
    q.set_job_show(id);
    return node_store->answer(q).job();
  }
  bool has_pending_snapshot() {
    const std::scoped_lock lock{mutex};
    return pending_snapshot.has_value();
  }
  /// Starts an upload for job 5 with a first chunk that carries only the total size.
  pb::Query start_upload() {
    pb::Query q;
    q.mutable_upload()->set_id(9);
    q.mutable_upload()->set_total(8192);
    q.mutable_upload()->mutable_purpose()->set_job(5);
    EXPECT_EQ(node_store->answer(q).error(), 0U);
    EXPECT_TRUE(acknowledge_reports().has_task_begin());
    return q;
  }
  /// Creates a 4096-byte backup and returns a request to read it.
  pb::FileRead create_backup() {
    start();
    (void)take_snapshot(5, "");
    EXPECT_EQ(acknowledge_reports().task_begin().task().kind(), pb::Task::BACKUP);
    EXPECT_TRUE(eventually([this] { return has_pending_snapshot(); }));
    vm::snapshot_info info;
    info.view.disks.push_back({.bytes = 4096, .file = directory / "data"});
    std::ofstream(directory / "data") << std::string(4096, 'x');
    pending_snapshot->done(std::move(info));
    EXPECT_TRUE(eventually([this] { return shown(5).ended(); }));
    pb::FileRead read;
    read.set_hash(shown(5).image().files(0).hash());
    return read;
  }
  [[nodiscard]] bool has_file(const std::string& begin) const {
    for (const auto& file : std::filesystem::directory_iterator(directory / "images"))
      if (file.path().filename().string().starts_with(begin)) return true;
    return false;
  }
};

TEST_F(working_node, attached_backups_have_their_own_limit) {
  start();
  const auto attach = [this](std::uint64_t id) {
    pb::Query q;
    q.mutable_job_start()->set_id(id);
    q.mutable_job_start()->mutable_restore()->set_vm("web");
    q.mutable_job_start()->mutable_restore()->mutable_attach()->set_vm("web");
    return static_cast<errc>(node_store->answer(q).error());
  };
  for (std::uint64_t id = 1; id <= 16; ++id) EXPECT_EQ(attach(id), errc::ok);
  EXPECT_EQ(attach(17), errc::quota_exceeded);
  EXPECT_EQ(take_snapshot(18, "before").id(), 18U);
}

TEST_F(working_node, a_task_continues_without_its_client_and_the_same_command_reattaches) {
  constexpr std::chrono::milliseconds timeout{1500};
  start(timeout);
  (void)take_snapshot(5, "before");
  ASSERT_EQ(acknowledge_reports().task_begin().task().kind(), pb::Task::SNAPSHOT);
  ASSERT_TRUE(eventually([this] { return has_pending_snapshot(); }));
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  ASSERT_TRUE(eventually([&] { return std::chrono::steady_clock::now() > deadline; }));
  EXPECT_TRUE(pending_snapshot->should_continue());
  const auto again = take_snapshot(6, "before");
  EXPECT_EQ(again.id(), 5U);
  EXPECT_EQ(again.task(), 12U);
  cancel();
  ASSERT_TRUE(eventually([this] { return shown(5).ended(); }));
  EXPECT_EQ(shown(5).message(), "task 12 was cancelled");
  EXPECT_EQ(static_cast<errc>(acknowledge_reports().task_say().error()), errc::cancelled);
}

TEST_F(working_node, the_same_request_from_another_user_is_a_separate_job) {
  start();
  (void)take_snapshot(5, "before");
  (void)acknowledge_reports();
  EXPECT_EQ(take_snapshot(6, "before", "bob").id(), 6U);
}

TEST_F(working_node, an_upload_is_a_task_and_leaves_no_file_when_it_is_cancelled) {
  start();
  pb::Query q;
  auto& chunk = *q.mutable_upload();
  chunk.set_id(9);
  chunk.set_total(8192);
  chunk.mutable_purpose()->set_job(5);
  chunk.mutable_purpose()->set_name("debian");
  chunk.mutable_purpose()->set_tenant("shop");
  EXPECT_FALSE(node_store->is_open_to(q, [](std::string_view tenant) { return tenant == "crm"; }));
  ASSERT_EQ(node_store->answer(q).error(), 0U);
  EXPECT_EQ(acknowledge_reports().task_begin().task().name(), "debian");
  chunk.clear_total();
  chunk.set_data(std::string(4096, '\1'));
  ASSERT_EQ(node_store->answer(q).job().done_bytes(), 4096U);
  EXPECT_EQ(acknowledge_reports().task_say().progress().ShortDebugString(),
            "step: UPLOADING done: 4096 total: 8192");
  cancel();
  EXPECT_EQ(static_cast<errc>(node_store->answer(q).error()), errc::cancelled);
  EXPECT_FALSE(has_file("upload-"));
  EXPECT_TRUE(acknowledge_reports().task_say().ended());
}

TEST_F(working_node, a_cancelled_upload_does_not_restart_when_its_client_returns_late) {
  start(std::chrono::milliseconds{0});
  const auto again = start_upload();
  cancel();
  node_store->tick();
  EXPECT_EQ(node_store->answer(again).message(), "task 12 was cancelled");
}

TEST_F(working_node, a_job_with_a_cancelled_upload_reports_cancellation_not_a_missing_file) {
  start();
  (void)start_upload();
  cancel();
  pb::Query q;
  q.mutable_job_start()->set_id(5);
  q.mutable_job_start()->mutable_image()->set_upload(9);
  (void)node_store->answer(q);
  ASSERT_TRUE(eventually([this] { return shown(5).ended(); }));
  EXPECT_EQ(shown(5).message(), "task 12 was cancelled");
}

TEST_F(working_node, a_backup_is_done_when_its_client_has_read_it) {
  auto read = create_backup();
  read.set_offset(1024);
  node_store->was_read(read);
  EXPECT_EQ(acknowledge_reports().task_say().ShortDebugString(),
            "id: 12 progress { step: SENDING done: 1024 total: 4096 }");
  read.set_offset(4096);
  node_store->was_read(read);
  const auto last = acknowledge_reports().task_say();
  EXPECT_TRUE(last.ended());
  EXPECT_EQ(last.error(), 0U);
}

TEST_F(working_node, a_backup_abandoned_by_its_client_is_cancelled) {
  auto read = create_backup();
  read.set_offset(4096);
  read.set_gives_up(true);
  node_store->was_read(read);
  EXPECT_EQ(static_cast<errc>(acknowledge_reports().task_say().error()), errc::cancelled);
}

TEST_F(working_node, a_cancelled_backup_is_deleted_and_its_reader_gets_the_reason) {
  const auto read = create_backup();
  ASSERT_TRUE(eventually([this] {
    cancel();
    return !has_file("backup-");
  }));
  pb::Answer a;
  ASSERT_TRUE(parse(a, node_store->read(read, buffer::make(chunk_head_max + 4096))));
  EXPECT_EQ(a.message(), "task 12 was cancelled");
  EXPECT_TRUE(acknowledge_reports().task_say().ended());
}

}  // namespace
}  // namespace blixard::images
