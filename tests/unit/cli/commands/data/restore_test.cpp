// Tests `backup restore`: each file must match the manifest, problems are reported before any data
// is uploaded, and a failed or cancelled restore leaves nothing behind.
#include <gmock/gmock.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <functional>
#include <iterator>

#include "messages/schema/cluster.pb.h"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/backups/archive/qcow2_file.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {
namespace {

using kind = task::step::kind;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

std::string sha256_of(const std::string& text) {
  sha256 hash;
  hash.add(text);
  return hash.end();
}

/// Returns a short label for the kind of request.
std::string label_of(const request& r) {
  if (r.kind == frame_kind::command || r.kind == frame_kind::planned) {
    pb::Command c;
    EXPECT_TRUE(c.ParseFromArray(r.body.data(), static_cast<int>(r.body.size())));
    return c.has_vm_check()                           ? "check"
           : c.has_vm_create()                        ? "create"
           : c.op_case() == pb::Command::kImageDelete ? "delete image"
                                                      : "?";
  }
  pb::Query q;
  EXPECT_TRUE(q.ParseFromArray(r.body.data(), static_cast<int>(r.body.size())));
  return q.has_vm_show()                       ? "show"
         : q.q_case() == pb::Query::kImageShow ? "image"
         : q.has_upload()                      ? q.upload().data().empty() ? "progress" : "chunk"
         : q.has_job_start()                   ? "job"
         : q.q_case() == pb::Query::kJobEnd    ? "end"
                                               : "?";
}

class restore_test : public testing::Test {
 protected:
  restore_test() {
    std::string name = std::filesystem::temp_directory_path() / "blixard-restore.XXXXXX";
    directory = ::mkdtemp(name.data());
    file = directory + "/web.qcow2";
  }
  ~restore_test() override { std::filesystem::remove_all(directory); }
  restore_test(const restore_test&) = delete;
  restore_test& operator=(const restore_test&) = delete;

  static std::string content(const std::string& path) {
    std::ifstream in(path);
    return {std::istreambuf_iterator<char>(in), {}};
  }

  /// Writes a disk that contains one repeated letter, in the format of `backup create`.
  archive::manifest::file disk(const std::string& name, std::uint64_t id, char letter) const {
    archive::manifest::file out{.disk = name,
                                .path = name.empty() ? file : archive::path_beside(file, name, id),
                                .disk_bytes = 1 << 20,
                                .id = id};
    archive::qcow2_file to{out.path, id};
    EXPECT_TRUE(to.begin());
    EXPECT_TRUE(to.put(0, std::string(archive::qcow2_file::cluster_bytes, letter)));
    EXPECT_TRUE(to.end(out.disk_bytes));
    EXPECT_TRUE(to.file().place());
    out.bytes = to.bytes();
    out.sha256 = sha256_of(content(out.path));
    return out;
  }
  archive::manifest back_up(std::uint64_t first_id = 1) const {
    archive::manifest m;
    m.spec.set_name("web");
    m.spec.set_tenant("default");
    m.spec.add_publish()->set_host(80);
    m.had.set_uuid(std::string(16, 'u'));
    m.had.add_nics()->set_address("10.77.0.5");
    m.files = {disk({}, first_id, 'a'), disk("data", first_id + 1, 'b')};
    std::ofstream(archive::manifest_of(file)) << text_of(m);
    return m;
  }

  /// Overrides an answer by filling in `a` and returning true. By default, the fake node answers as
  /// if neither the VM nor the image exists.
  using answer_fn = std::function<bool(const std::string& label, pb::Answer& a)>;
  command_result run(std::vector<std::string> words, const answer_fn& other = {}) {
    words.insert(words.begin(), {"backup", "restore", file});
    task t(*parse_command(words), {}, 10'000);
    std::uint64_t now_ms = 1;
    std::vector<request> waiting;
    auto s = t.start({1, 0});
    for (std::size_t which = 0; s.what != kind::finish; ++which) {
      if (!s.note.empty()) note = s.note;
      for (auto& r : s.send) waiting.push_back(std::move(r));
      if (waiting.size() <= which) {
        ADD_FAILURE() << "the command is waiting, but no request is pending";
        break;
      }
      const auto label = label_of(waiting[which]);
      if (requests.empty() || requests.back() != label) requests.push_back(label);
      last = waiting[which];
      const auto bytes = answer(label, waiting[which], other).SerializeAsString();
      if (label == "chunk") now_ms += 60'000;  // longer than the timeout of a single request
      s = t.on_reply(std::as_bytes(std::span(bytes)), {now_ms, 0}, which);
    }
    return s.result ? std::move(*s.result) : command_result{};
  }
  pb::Answer answer(const std::string& label, const request& r, const answer_fn& other) {
    pb::Answer a;
    a.set_node(3);
    pb::Command c;
    if (other && other(label, a)) return a;
    if (label == "show" || label == "image") {
      a.set_error(static_cast<std::uint32_t>(errc::not_found));
    } else if (label == "check" || label == "create") {
      (void)c.ParseFromArray(r.body.data(), static_cast<int>(r.body.size()));
      const auto& vm = c.has_vm_check() ? c.vm_check().create() : c.vm_create();
      *a.mutable_vm()->mutable_spec() = vm.spec();
      a.mutable_vm()->set_uuid(vm.restored().uuid());
      *a.mutable_vm()->mutable_nics() = vm.restored().nics();
      for (const auto& f : c.vm_check().image().files())
        a.mutable_vm()->add_disks()->set_name(f.disk());
    } else if (label == "progress" || label == "chunk") {
      pb::Query q;
      (void)q.ParseFromArray(r.body.data(), static_cast<int>(r.body.size()));
      uploads[q.upload().id()] += q.upload().data();
      a.mutable_job()->set_done_bytes(uploads[q.upload().id()].size());
    } else if (label == "job") {
      pb::Query q;
      (void)q.ParseFromArray(r.body.data(), static_cast<int>(r.body.size()));
      import = q.job_start().image();
      a.mutable_job()->set_ended(true);
      for (int i = 0; i <= import.more_size(); ++i) a.mutable_job()->mutable_image()->add_files();
    }
    return a;
  }

  std::string directory;
  std::string file;
  std::vector<std::string> requests;  // request labels, without consecutive duplicates
  request last;
  std::string note;
  std::map<std::uint64_t, std::string> uploads;  // uploaded data, by upload ID
  pb::ImageImport import;
};

TEST_F(restore_test, uploads_each_disk_with_its_recorded_hash) {
  const auto m = back_up();
  const auto r = run({});
  ASSERT_TRUE(r.ok()) << r.failure.message;
  EXPECT_THAT(requests, ElementsAre("show", "check", "image", "progress", "chunk", "progress",
                                    "chunk", "job", "create"));
  EXPECT_EQ(uploads[import.upload()], content(m.files[0].path));
  EXPECT_EQ(import.hash(), m.files[0].sha256);
  ASSERT_EQ(import.more_size(), 1);
  EXPECT_EQ(import.more(0).disk(), "data");
  EXPECT_EQ(import.more(0).hash(), m.files[1].sha256);
  EXPECT_EQ(uploads[import.more(0).upload()], content(m.files[1].path));
  pb::Command c;
  ASSERT_TRUE(c.ParseFromArray(last.body.data(), static_cast<int>(last.body.size())));
  EXPECT_EQ(c.vm_create().restored().uuid(), m.had.uuid());
  EXPECT_EQ(c.vm_create().restored().nics(0).address(), "10.77.0.5");
  EXPECT_EQ(note, "") << "the VM should lose no settings";
}

TEST_F(restore_test, the_image_belongs_to_the_tenant_and_a_denied_check_ends_the_restore) {
  back_up();
  ASSERT_TRUE(run({"--tenant", "shop"}).ok());
  EXPECT_EQ(import.tenant(), "shop");
  const auto denies = [](const std::string& label, pb::Answer& a) {
    if (label == "check") a.set_error(static_cast<std::uint32_t>(errc::permission_denied));
    return label == "check";
  };
  requests.clear();
  EXPECT_EQ(run({"--tenant", "shop"}, denies).failure.code, errc::permission_denied);
  EXPECT_THAT(requests, ElementsAre("show", "check"));
}

TEST_F(restore_test, reports_a_lost_node_pin_and_a_lost_fixed_address) {
  auto m = back_up();
  m.had.Clear();  // earlier releases did not write this field
  m.spec.add_nics()->set_address("10.77.0.50");
  m.spec.mutable_placement()->set_strategy(pb::STRATEGY_MANUAL);
  m.spec.mutable_placement()->set_node(2);
  std::ofstream(archive::manifest_of(file)) << text_of(m);
  ASSERT_TRUE(run({}).ok());
  EXPECT_EQ(note,
            "it cannot keep its address 10.77.0.50, and gets a new one; the VM was pinned to "
            "node 2, but can now run on any node");
  pb::Command c;
  ASSERT_TRUE(c.ParseFromArray(last.body.data(), static_cast<int>(last.body.size())));
  EXPECT_EQ(c.vm_create().spec().placement().ByteSizeLong(), 0U);
}

TEST_F(restore_test, stops_at_the_given_timeout_and_notifies_the_node) {
  back_up();
  const auto r = run({"--timeout", "30"});
  EXPECT_EQ(r.failure.code, errc::timeout);
  EXPECT_THAT(requests, ElementsAre("show", "check", "image", "progress", "chunk", "end"));
}

TEST_F(restore_test, backups_of_two_tenants_in_one_directory_get_different_names) {
  const auto backup = [&](const std::string& tenant) {
    return task(*parse_command(std::vector<std::string>{"backup", "create", "db", directory,
                                                        "--tenant", tenant}),
                {}, 10'000);
  };
  std::ofstream(directory + "/db-19700101-000001Z.qcow2") << "this name is taken";
  EXPECT_EQ(backup("default").start({1, 1000}).what, kind::finish);
  EXPECT_EQ(backup("acme").start({1, 1000}).what, kind::send);
}

TEST_F(restore_test, a_backup_removes_only_unfinished_backup_files_from_the_directory) {
  const auto half = directory + "/db-20261222-180632Z.acme.qcow2.tmp";
  const auto notes = directory + "/db-notes.tmp";
  for (const auto& path : {half, notes}) std::ofstream(path) << "some of it";
  task t(*parse_command(std::vector<std::string>{"backup", "create", "db", directory}), {}, 10'000);
  EXPECT_EQ(t.start({1, 1000}).what, kind::send);
  EXPECT_FALSE(std::filesystem::exists(half));
  EXPECT_TRUE(std::filesystem::exists(notes));
}

TEST_F(restore_test, detects_a_file_from_a_different_backup) {
  const auto first = back_up(1);
  const auto data = content(first.files[1].path);
  back_up(11);
  std::ofstream(archive::path_beside(file, "data", 12)) << data;
  const auto r = run({});
  EXPECT_EQ(r.failure.code, errc::conflict) << r.failure.message;
  EXPECT_THAT(r.failure.message, HasSubstr("different backups"));
  EXPECT_THAT(requests, IsEmpty());
}

TEST_F(restore_test, detects_a_truncated_file_and_a_file_that_is_not_a_backup) {
  const auto m = back_up();
  std::filesystem::resize_file(m.files[1].path, m.files[1].bytes - 1);
  EXPECT_EQ(run({}).failure.code, errc::conflict);
  std::ofstream(file) << std::string(5000, 'x');
  std::filesystem::resize_file(file, 1ULL << 40U);  // a 1 TiB file, which must not be read in full
  EXPECT_THAT(run({}).failure.message, HasSubstr("is not a disk backup"));
  EXPECT_THAT(requests, IsEmpty());
}

TEST_F(restore_test, accepts_backups_from_the_first_releases) {
  const auto m = back_up();
  const auto old = directory + "/web-data.qcow2";
  for (const auto& [from, to] :
       {std::pair{m.files[0].path, file}, std::pair{m.files[1].path, old}}) {
    archive::qcow2_file again{to};
    ASSERT_TRUE(again.begin());
    ASSERT_TRUE(
        again.put(0, std::string(archive::qcow2_file::cluster_bytes, to == old ? 'b' : 'a')));
    ASSERT_TRUE(again.end(1 << 20));
    ASSERT_TRUE(again.file().place());
  }
  std::ofstream(archive::manifest_of(file))
      << R"({"backup":1,"vm":"web","disk":"web.qcow2","disk_bytes":1048576,)"
      << R"("attached":[{"name":"data","disk":"web-data.qcow2","disk_bytes":1048576}],)"
      << R"("spec":{"name":"web","tenant":"default"}})";
  const auto r = run({});
  ASSERT_TRUE(r.ok()) << r.failure.message;
  EXPECT_EQ(uploads[import.more(0).upload()], content(old));
  std::ofstream(archive::manifest_of(old)) << "{}";
  EXPECT_THAT(run({}).failure.message, HasSubstr("of another VM has overwritten it"));
}

TEST_F(restore_test, reports_an_unplaceable_vm_before_uploading) {
  back_up();
  const auto r = run({}, [](const std::string& label, pb::Answer& a) {
    if (label != "check") return false;
    a.set_error(static_cast<std::uint32_t>(errc::unplaceable));
    return true;
  });
  EXPECT_EQ(r.failure.code, errc::unplaceable);
  EXPECT_THAT(requests, ElementsAre("show", "check"));
}

TEST_F(restore_test, reports_the_settings_that_the_vm_loses) {
  back_up();
  const auto r = run({"copy"}, [](const std::string& label, pb::Answer& a) {
    if (label != "check") return false;
    a.mutable_vm()->mutable_spec()->set_name("copy");
    a.mutable_vm()->add_nics()->set_address("10.77.0.9");
    return true;
  });
  ASSERT_TRUE(r.ok()) << r.failure.message;
  EXPECT_THAT(note, HasSubstr("without its published port 80: now in use elsewhere"));
  EXPECT_THAT(note, HasSubstr("address 10.77.0.5, and gets a new one"));
  EXPECT_EQ(import.more(0).disk(), "data-copy");
}

TEST_F(restore_test, applies_its_flags_to_the_spec) {
  back_up();
  ASSERT_TRUE(run({"--stopped", "--no-publish", "--ip", "10.77.0.8", "--port", "2222:22"}).ok());
  pb::Command c;
  ASSERT_TRUE(c.ParseFromArray(last.body.data(), static_cast<int>(last.body.size())));
  const auto& spec = c.vm_create().spec();
  EXPECT_EQ(spec.desired(), pb::DESIRED_STOPPED);
  EXPECT_EQ(spec.publish_size(), 0);
  EXPECT_EQ(spec.nics(0).address(), "10.77.0.8");
  EXPECT_EQ(spec.ports(0).host(), 2222U);
  EXPECT_THAT(c.vm_create().restored().insists(),
              ElementsAre(pb::VmSpec::kPortsFieldNumber, pb::VmSpec::kNicsFieldNumber));
}

TEST_F(restore_test, deletes_the_image_if_the_vm_cannot_be_created) {
  back_up();
  const auto r = run({}, [](const std::string& label, pb::Answer& a) {
    if (label != "create") return false;
    a.set_error(static_cast<std::uint32_t>(errc::quota_exceeded));
    return true;
  });
  EXPECT_EQ(r.failure.code, errc::quota_exceeded);
  EXPECT_EQ(requests.back(), "delete image");
}

TEST_F(restore_test, cancelling_discards_the_upload_on_the_node) {
  back_up();
  task t(*parse_command(std::vector<std::string>{"backup", "restore", file}), {}, 10'000);
  auto s = t.start({1, 0});
  std::size_t which = 0;
  for (; label_of(s.send.at(0)) != "chunk"; ++which) {
    const auto bytes = answer(label_of(s.send[0]), s.send[0], {}).SerializeAsString();
    s = t.on_reply(std::as_bytes(std::span(bytes)), {1, 0}, which);
    ASSERT_FALSE(s.send.empty());
  }
  const auto cleanup = t.cleanup_requests();
  ASSERT_EQ(cleanup.size(), 1U);
  EXPECT_EQ(label_of(cleanup[0]), "end");
  EXPECT_EQ(cleanup[0].target, node_id{3});
}

}  // namespace
}  // namespace blixard::cli
