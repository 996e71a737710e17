// Tests the commands for warm starts: creating many VMs in one command, and the output for memory
// snapshots.
#include <gmock/gmock.h>

#include <string>
#include <vector>

#include "runtime/cli/core/braces.hpp"
#include "tests/unit/cli/procedure_fixture.hpp"

namespace blixard::cli {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

template <class Message>
Message body_of(const request& r) {
  Message out;
  EXPECT_TRUE(out.ParseFromString(std::string{r.body.text()}));
  return out;
}

TEST(braces, expand_as_in_bash) {
  EXPECT_THAT(*expand_braces("web"), ElementsAre("web"));
  EXPECT_THAT(*expand_braces("j{9..11}"), ElementsAre("j9", "j10", "j11"));
  EXPECT_THAT(*expand_braces("j{09..10}x"), ElementsAre("j09x", "j10x"));
  EXPECT_THAT(*expand_braces("j{2..0}"), ElementsAre("j2", "j1", "j0"));
  EXPECT_THAT(*expand_braces("{a,bc}-{x..y}"), ElementsAre("a-x", "a-y", "bc-x", "bc-y"));
  EXPECT_THAT(*expand_braces("db{,-old}"), ElementsAre("db", "db-old"));
  EXPECT_EQ(expand_braces("j{1..10000}")->size(), braces_names_max);
}

TEST(braces, malformed_or_too_large_expansions_are_rejected) {
  for (const char* word :
       {"j{1..5", "j{}", "j{5}", "j{1-5}", "j{1..b}", "j{a,{b,c}}", "j{1..2..3}"})
    EXPECT_EQ(expand_braces(word).error().code, errc::invalid_argument) << word;
  for (const char* word : {"j{0..10000}", "j{0..4294967295}", "j{1..200}{1..200}"})
    EXPECT_EQ(expand_braces(word).error().code, errc::too_large) << word;
}

class warm_commands : public procedure_test {
 protected:
  /// Runs `line` against a fake cluster that can hold `capacity` VMs.
  command_result create(const std::string& line, std::size_t capacity = 100) {
    return run(line, [&](const request& r) {
      pb::Answer a;
      const auto wanted = body_of<pb::Command>(r).vm_create();
      if (created.size() == capacity) {
        a.set_error(static_cast<std::uint32_t>(errc::unplaceable));
        a.set_message("no node can take it");
        return a;
      }
      created.push_back(wanted);
      *a.mutable_vm()->mutable_spec() = wanted.spec();
      a.mutable_vm()->mutable_warm();
      return a;
    });
  }
  /// Takes a memory snapshot on a fake cluster.
  command_result take_snapshot(bool prepared) {
    return run("snapshot create base warm --memory", [&](const request& r) {
      pb::Answer a;
      const auto q = body_of<pb::Query>(r);
      if (q.has_image_show()) a.set_error(static_cast<std::uint32_t>(errc::not_found));
      if (!q.has_job_start()) return a;
      EXPECT_TRUE(q.job_start().snapshot().memory());
      EXPECT_EQ(q.job_start().snapshot().name(), "base@warm");
      a.mutable_job()->set_ended(true);
      auto& image = *a.mutable_job()->mutable_image();
      image.mutable_source()->set_vm("base");
      image.add_files();
      image.add_memory_files();
      image.add_memory_files();
      image.mutable_memory()->set_memory_bytes(128U << 20U);
      image.mutable_memory()->set_prepared(prepared);
      return a;
    });
  }
  std::vector<pb::VmCreate> created;
};

TEST_F(warm_commands, one_command_creates_fifty_vms_in_parallel_with_the_same_flags) {
  const auto done = create("vm create job-{1..50} --image base@warm --label run=7 --cold");
  ASSERT_TRUE(done.ok()) << done.failure.message;
  ASSERT_EQ(created.size(), 50U);
  EXPECT_GT(most_open, 10U);
  EXPECT_EQ(created.back().spec().name(), "job-50");
  EXPECT_EQ(created.back().spec().image(), "base@warm");
  EXPECT_EQ(created.back().spec().labels(0).value(), "7");
  EXPECT_TRUE(created.back().cold());
}

TEST_F(warm_commands, accepts_names_expanded_by_the_shell_and_creates_the_vms_that_fit) {
  const auto done = create("vm create --image base@warm job-1 job-2 job-3", 2);
  EXPECT_EQ(done.failure.message, "1 of 3 failed; first error: no node can take it");
  EXPECT_EQ(render_text(done, inv), "job-1: pending, warm start\njob-2: pending, warm start\n");
  EXPECT_THAT(render_failure(done, &inv), HasSubstr("job-3: no node can take it"));
}

TEST_F(warm_commands, nothing_is_created_if_a_name_or_flag_is_invalid) {
  EXPECT_THAT(create("vm create job{1,_2}").failure.message, HasSubstr("job_2"));
  EXPECT_THAT(create("vm create a b --memory much").failure.message, HasSubstr("--memory"));
  EXPECT_EQ(create("vm create a b --ip 10.77.0.9").failure.message,
            "--ip applies to a single VM, but 2 VMs are named");
  EXPECT_TRUE(created.empty());
  EXPECT_EQ(parse_command(*split_words("vm create web --stopped yes")).error().message,
            "unexpected argument \"yes\"");
  EXPECT_THAT(parse_command(*split_words("vm create --label a=b")).error().message,
              HasSubstr("needs NAME"));
}

TEST_F(warm_commands, a_snapshot_follows_a_vm_that_migrates_up_to_twice) {
  for (const std::size_t migrations : {2U, 3U}) {
    std::set<std::uint64_t> jobs;
    const auto done = run("snapshot create web@s", [&](const request& r) {
      pb::Answer a;
      const auto q = body_of<pb::Query>(r);
      if (q.has_image_show()) a.set_error(static_cast<std::uint32_t>(errc::not_found));
      if (!q.has_job_start()) return a;
      EXPECT_FALSE(r.target) << "the connected node finds the VM";
      jobs.insert(q.job_start().id());
      a.mutable_job()->set_ended(true);
      a.mutable_job()->mutable_image()->add_files();
      if (jobs.size() <= migrations)
        a.mutable_job()->set_error(static_cast<std::uint32_t>(errc::conflict));
      return a;
    });
    EXPECT_EQ(jobs.size(), 3U);
    EXPECT_EQ(done.failure.code, migrations == 2 ? errc::ok : errc::conflict);
  }
}

TEST_F(warm_commands, a_memory_snapshot_warns_about_secrets) {
  auto done = take_snapshot(true);
  EXPECT_THAT(render_text(done, inv), HasSubstr("128M"));
  EXPECT_THAT(render_text(done, inv), HasSubstr("must not contain keys, tokens or open sessions"));
  EXPECT_THAT(render_json(done, &inv), HasSubstr("\"for_copies\":true"));
  done = take_snapshot(false);
  EXPECT_THAT(render_text(done, inv), HasSubstr("Only VM base can resume"));
}

}  // namespace
}  // namespace blixard::cli
