// Tests `cluster backup` and `backup create`: each writes a complete backup or leaves no new file.
#include <gmock/gmock.h>
#include <sys/stat.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <functional>
#include <iterator>

#include "messages/schema/cluster.pb.h"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {
namespace {

using kind = task::step::kind;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

class backup_test : public testing::Test {
 protected:
  using answer_fn = std::function<pb::Answer(const request&, std::size_t which)>;

  backup_test() {
    std::string name = std::filesystem::temp_directory_path() / "blixard-backup.XXXXXX";
    directory = ::mkdtemp(name.data());
  }
  ~backup_test() override { std::filesystem::remove_all(directory); }
  backup_test(const backup_test&) = delete;
  backup_test& operator=(const backup_test&) = delete;

  command_result run(const std::string& file, const answer_fn& answer) {
    task t(*parse_command(std::vector<std::string>{"cluster", "backup", file}), {}, 10'000);
    auto s = t.start({1, 0});
    for (std::size_t which = 0; s.what != kind::finish; ++which) {
      EXPECT_EQ(s.send.size(), 1U);
      const auto bytes = answer(s.send.at(0), which).SerializeAsString();
      s = t.on_reply(std::as_bytes(std::span(bytes)), {1, 0}, which);
    }
    return std::move(*s.result);
  }
  [[nodiscard]] std::vector<std::string> files() const {
    std::vector<std::string> out;
    for (const auto& e : std::filesystem::directory_iterator(directory))
      out.push_back(e.path().filename());
    return out;
  }
  [[nodiscard]] std::string content(const std::string& name) const {
    std::ifstream in(directory + "/" + name);
    return {std::istreambuf_iterator<char>(in), {}};
  }
  static pb::Answer chunk(std::uint64_t offset, std::string data, bool last) {
    pb::Answer a;
    a.set_node(3);
    a.set_index(42);
    a.set_term(2);
    a.mutable_backup()->set_id(9);
    a.mutable_backup()->set_offset(offset);
    a.mutable_backup()->set_data(std::move(data));
    a.mutable_backup()->set_last(last);
    return a;
  }

  std::string directory;
};

TEST_F(backup_test, reads_all_chunks_from_the_node_that_sent_the_first) {
  const auto r = run(directory + "/b", [&](const request& q, std::size_t which) {
    pb::Query query;
    EXPECT_TRUE(query.ParseFromArray(q.body.data(), static_cast<int>(q.body.size())));
    EXPECT_EQ(query.backup().id(), which == 0 ? 0 : 9);
    EXPECT_EQ(q.kind, which == 0 ? frame_kind::query : frame_kind::local);
    EXPECT_EQ(q.target, which == 0 ? node_id{} : node_id{3});
    EXPECT_THAT(files(), testing::ElementsAre("b.tmp"))
        << "b must not exist until the backup is complete";
    return chunk(which * 3, "abc", which == 2);
  });
  ASSERT_TRUE(r.ok()) << r.failure.message;
  EXPECT_THAT(files(), testing::ElementsAre("b"));
  EXPECT_EQ(content("b"), "abcabcabc");
  EXPECT_EQ(r.answer->backup().offset(), 9U) << "the offset is the size of the backup";
}

TEST_F(backup_test, a_failure_leaves_no_new_file_and_keeps_the_previous_backup) {
  const auto whole = [](const request&, std::size_t) { return chunk(0, "former", true); };
  ASSERT_TRUE(run(directory + "/b", whole).ok());
  const auto ends = [](const request&, std::size_t which) {
    if (which == 0) return chunk(0, "abc", false);
    pb::Answer a;
    a.set_error(static_cast<std::uint32_t>(errc::not_found));
    a.set_message("this node does not have that backup any more");
    return a;
  };
  EXPECT_EQ(run(directory + "/b", ends).failure.code, errc::not_found);
  const auto gap = [](const request&, std::size_t which) { return chunk(4 * which, "abc", false); };
  EXPECT_THAT(run(directory + "/b", gap).failure.message, HasSubstr("chunk"));
  EXPECT_THAT(files(), testing::ElementsAre("b"));
  EXPECT_EQ(content("b"), "former");
}

TEST_F(backup_test, sends_no_request_if_the_file_cannot_be_written) {
  const auto unused_node = [](const request&, std::size_t) -> pb::Answer {
    ADD_FAILURE() << "no request should be sent";
    return {};
  };
  EXPECT_EQ(run(directory + "/none/b", unused_node).failure.code, errc::not_found);
  EXPECT_THAT(run(directory, unused_node).failure.message, HasSubstr("is a directory"));
  EXPECT_THAT(files(), IsEmpty());
  ASSERT_EQ(::mkfifo((directory + "/device").c_str(), 0600), 0);
  EXPECT_THAT(run(directory + "/device", unused_node).failure.message,
              HasSubstr("is not a regular file"));
  EXPECT_THAT(files(), testing::ElementsAre("device"));
}

TEST_F(backup_test, concurrent_cluster_backups_cannot_write_the_same_file) {
  const auto r = run(directory + "/b", [&](const request&, std::size_t) {
    const auto unused_node = [](const request&, std::size_t) { return pb::Answer{}; };
    EXPECT_EQ(run(directory + "/b", unused_node).failure.code, errc::conflict);
    return chunk(0, "whole", true);
  });
  ASSERT_TRUE(r.ok()) << r.failure.message;
  EXPECT_THAT(files(), testing::ElementsAre("b"));
  EXPECT_EQ(content("b"), "whole");
}

/// A fake node with a disk of `chunks` chunks, each filled with a different letter.
struct disk_owner {
  static constexpr std::size_t chunk = 256 * 1024;
  std::size_t chunks;
  bool has_second = false;  // the VM has an attached disk named "data"
  bool lost = false;        // reading the attached disk fails with not_found

  [[nodiscard]] pb::Answer operator()(const request& q) const {
    pb::Query query;
    EXPECT_TRUE(query.ParseFromArray(q.body.data(), static_cast<int>(q.body.size())));
    pb::Answer a;
    a.set_node(3);
    if (query.has_vm_show()) {
      a.mutable_vm()->mutable_spec()->set_name("web");
    } else if (query.has_cluster_status() || query.has_rule_list()) {
      return a;
    } else if (query.has_job_start()) {
      a.mutable_job()->set_ended(true);
      auto& file = *a.mutable_job()->mutable_image()->add_files();
      file.set_hash("h");
      file.set_bytes(chunks * chunk);
      file.set_disk_bytes(chunks * chunk);
      if (!has_second) return a;
      auto& second = *a.mutable_job()->mutable_image()->add_files();
      second = file;
      second.set_hash("second");
      second.set_disk("data");
    } else if (lost && query.file_read().hash() == "second") {
      a.set_error(static_cast<std::uint32_t>(errc::not_found));
    } else {
      const auto at = query.file_read().offset();
      a.mutable_piece()->set_offset(at);
      a.mutable_piece()->set_total(chunks * chunk);
      if (at < chunks * chunk) a.mutable_piece()->set_data(std::string(chunk, letter(at / chunk)));
    }
    return a;
  }
  static char letter(std::size_t n) { return static_cast<char>('A' + n); }
};

/// Runs `backup create`, answering the most recent request first. Only waiting advances `now`.
command_result back_up(const std::string& file,
                       const std::function<pb::Answer(const request&)>& node,
                       const std::string& limit, task_clock& now) {
  const std::vector<std::string> words{"backup", "create", "web", file, "--limit-download", limit};
  task t(*parse_command(words), {}, 10'000);
  std::vector<std::pair<std::size_t, request>> waiting;
  std::size_t sent = 0;
  auto s = t.start(now);
  while (s.what != kind::finish) {
    for (auto& q : s.send) waiting.emplace_back(sent++, std::move(q));
    if (waiting.empty()) {
      EXPECT_EQ(s.what, kind::wait);
      now.mono_ms += s.wait_ms;
      s = t.on_timer(now);
      continue;
    }
    const auto [which, q] = std::move(waiting.back());
    waiting.pop_back();
    const auto bytes = node(q).SerializeAsString();
    s = t.on_reply(std::as_bytes(std::span(bytes)), now, which);
  }
  return std::move(*s.result);
}

command_result back_up(const std::string& file,
                       const std::function<pb::Answer(const request&)>& node) {
  task_clock now{1, 0};
  return back_up(file, node, "none", now);
}

TEST_F(backup_test, a_vm_backup_keeps_to_its_download_limit) {
  task_clock now{1, 0};
  ASSERT_TRUE(back_up(directory + "/b.qcow2", disk_owner{400}, "1M", now).ok());
  EXPECT_NEAR(static_cast<double>(now.mono_ms), 100'000, 10'000);  // the last window is free
  EXPECT_THAT(back_up(directory + "/c.qcow2", disk_owner{1}, "1K", now).failure.message,
              HasSubstr("less than 10K"));
}

TEST_F(backup_test, a_vm_backup_is_complete_after_an_overloaded_node_rejects_reads) {
  const disk_owner node{12};
  int refusals = 3;
  const auto r = back_up(directory + "/b.qcow2", [&](const request& q) {
    auto a = node(q);
    if (a.has_piece() && refusals-- > 0) {
      a.Clear();
      a.set_error(static_cast<std::uint32_t>(errc::overloaded));
    }
    return a;
  });
  ASSERT_TRUE(r.ok()) << r.failure.message;
  const auto file = content("b.qcow2");
  for (std::size_t n = 0; n < node.chunks; ++n)
    EXPECT_THAT(file, HasSubstr(std::string(disk_owner::chunk, disk_owner::letter(n)))) << n;
}

TEST_F(backup_test, a_failed_vm_backup_keeps_all_files_of_the_previous_backup) {
  const auto file = directory + "/b.qcow2";
  ASSERT_TRUE(back_up(file, disk_owner{.chunks = 2, .has_second = true}).ok());
  const auto names = files();
  EXPECT_THAT(names, testing::UnorderedElementsAre("b.qcow2", testing::StartsWith("b.data."),
                                                   "b.qcow2.json"));
  std::vector<std::string> before;
  before.reserve(names.size());
  for (const auto& name : names) before.push_back(content(name));
  const disk_owner other{.chunks = 3, .has_second = true, .lost = true};
  EXPECT_EQ(back_up(file, other).failure.code, errc::not_found);
  EXPECT_THAT(files(), testing::UnorderedElementsAreArray(names));
  for (std::size_t i = 0; i < names.size(); ++i)
    EXPECT_EQ(content(names[i]), before[i]) << names[i];
  ASSERT_TRUE(back_up(file, disk_owner{.chunks = 3, .has_second = true}).ok());
  EXPECT_EQ(files().size(), 3U) << "the previous backup's attached disk should be deleted";
}

TEST_F(backup_test, the_time_of_a_backup_is_read_from_its_manifest) {
  const auto read =
      archive::parse_manifest(R"({"taken": "2026-12-26 01:02:03Z", "spec": {}})", "a");
  EXPECT_EQ(read.value().taken_ms, 1'798'246'923'000);
}

TEST_F(backup_test, a_mistyped_file_name_is_not_reported_as_missing_settings) {
  const auto missing = directory + "/wbe.qcow2";
  EXPECT_EQ(archive::read_manifest(missing).error().message, "there is no file " + missing);
}

TEST_F(backup_test, a_vm_backup_never_overwrites_a_disk_of_another_backup) {
  const auto with_disk = directory + "/web.qcow2";
  ASSERT_TRUE(back_up(with_disk, disk_owner{.chunks = 2, .has_second = true}).ok());
  const auto before = archive::read_manifest(with_disk);
  ASSERT_TRUE(before);
  ASSERT_TRUE(back_up(directory + "/web-data.qcow2", disk_owner{.chunks = 1}).ok());
  EXPECT_TRUE(archive::check_files(*before))
      << "the backup of web should still have its disk 'data'";
  const auto& data = before->files.at(1);
  EXPECT_EQ(data.disk, "data");
  const auto refused = back_up(data.path, disk_owner{.chunks = 1});
  EXPECT_EQ(refused.failure.code, errc::conflict) << "even if the disk's path is given explicitly";
  EXPECT_TRUE(archive::check_files(*before));
}

TEST_F(backup_test, a_cancelled_vm_backup_is_released_on_the_node) {
  const disk_owner node{2};
  task t(*parse_command(std::vector<std::string>{"backup", "create", "web", directory + "/b"}), {},
         10'000);
  const auto answer = [&](const task::step& s, std::size_t which) {
    const auto bytes = node(s.send.at(0)).SerializeAsString();
    return t.on_reply(std::as_bytes(std::span(bytes)), {1, 0}, which);
  };
  const auto job = answer(answer(answer(t.start({1, 0}), 0), 1), 2);
  const auto asked = [](const request& r) {
    pb::Query q;
    EXPECT_TRUE(q.ParseFromArray(r.body.data(), static_cast<int>(r.body.size())));
    return q;
  };
  ASSERT_EQ(t.cleanup_requests().size(), 1U);
  EXPECT_EQ(asked(t.cleanup_requests().at(0)).job_end(), asked(job.send.at(0)).job_start().id());
  ASSERT_EQ(answer(job, 3).send.size(), 2U) << "both chunks should be requested";
  ASSERT_EQ(t.cleanup_requests().size(), 1U);
  EXPECT_EQ(asked(t.cleanup_requests().at(0)).file_read().offset(), 2 * disk_owner::chunk)
      << "a read past the end signals that the client has finished";
}

TEST_F(backup_test, concurrent_vm_backups_cannot_write_the_same_file) {
  const disk_owner node{2};
  int others = 0;
  const auto r = back_up(directory + "/b.qcow2", [&](const request& q) {
    if (others++ == 0) {
      EXPECT_EQ(back_up(directory + "/b.qcow2", node).failure.code, errc::conflict);
    }
    return node(q);
  });
  ASSERT_TRUE(r.ok()) << r.failure.message;
  EXPECT_THAT(content("b.qcow2"), HasSubstr(std::string(disk_owner::chunk, 'B')));
}

}  // namespace
}  // namespace blixard::cli
