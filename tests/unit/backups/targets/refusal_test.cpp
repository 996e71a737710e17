// Tests that a target's refusal is not taken for damage or for success, and what clears the mark of
// damage. The output in the first two tests is that of restic 0.14.0 and 0.18.1, with shorter ids
// and without repeated lines and advice.
#include <gmock/gmock.h>

#include <string>
#include <utility>
#include <vector>

#include "runtime/backups/targets/store.hpp"
#include "tests/unit/backups/targets/fake_restic.hpp"

namespace blixard::backups {
namespace {

using testing::HasSubstr;
using testing::Not;

const std::string archived = "The operation is not valid for the object's storage class";
const std::string load = "Load(<data/ee82>, 300127, 0)";
const std::string verdict = "\nFatal: repository contains errors\n";

std::string retry(const std::string& request, const std::string& reason,
                  const char* delay = "552.330144ms") {
  return request + " returned error, retrying after " + delay + ": " + reason + "\n";
}
std::string check_of_0_14(const std::string& reason) {
  return retry(load, reason) + "pack ee82 failed to download: StreamPack: " + reason + verdict;
}
std::string check_of_0_18(const std::string& reason) {
  return load + " failed: " + reason + "\ndownload error: " + reason +
         "\n\nThe repository is damaged and must be repaired.\n" + verdict;
}

TEST(refusal, is_quoted_and_only_missing_or_wrong_data_is_damage) {
  const auto target = parse_target("/b", "RESTIC_PASSWORD=hush").value();
  const std::string denied = "Access Denied";
  const std::string drive = "read /b/data/ee/ee82: input/output error";
  for (const auto& [output, reason] : std::vector<std::pair<std::string, std::string>>{
           {check_of_0_14(archived), archived},
           {check_of_0_14(denied), denied},
           {check_of_0_14("ReadFull: " + drive), "ReadFull: " + drive},
           {check_of_0_18(denied), denied},
           {retry(load, "readFull: " + drive), "readFull: " + drive},
           {load +
                " failed: Access Denied\nFatal: cannot dump file: ReadFull(<data/ee82>): " + denied,
            denied}}) {
    const auto found = failure_of(diagnose(output), target, "s");
    EXPECT_EQ(found.message, "the target /b answers with an error: " + reason);
    EXPECT_FALSE(blames_backup(found)) << output;
  }
  for (const auto& output :
       {check_of_0_14("The specified key does not exist."),
        check_of_0_14("ReadFull: unexpected EOF"),
        "Pack ID does not match, want ee82, got 5349" + verdict,
        check_of_0_18("The specified key does not exist."), check_of_0_18("file is too short"),
        "error: error loading index 90e8: LoadRaw(<index/90e8>): invalid data returned" + verdict})
    EXPECT_EQ(diagnose(output).cause, problem::damaged) << output;
  const auto shortened = load +
                         " failed: file is too short\n"
                         "Fatal: cannot dump file: ReadFull(<data/ee82>): file is too short\n";
  EXPECT_TRUE(blames_backup(failure_of(diagnose(shortened), target, "s")));
  for (const std::string shortage : {"too many open files", "cannot allocate memory"})
    EXPECT_FALSE(blames_backup(
        failure_of(diagnose("error: open /b/index/90e8: " + shortage + verdict), target, "s")));
}

TEST(refusal, of_a_deletion_or_of_a_listed_snapshot_is_a_failure_whatever_the_exit_code) {
  for (const auto& output : std::vector<std::string>{
           retry("Remove(<snapshot/6878>)", "client.RemoveObject: Access Denied") +
               "unable to remove <snapshot/6878> from the repository\nAccess Denied\n",
           retry("Load(<snapshot/c05b>, 0, 0)", "Access Denied") +
               "could not load snapshot c05b: Access Denied\n",
           ("Remove(<snapshot/5aed>) failed: client.RemoveObject: Access Denied\n"
            "unable to remove snapshot/5aed from the repository\n"),
           ("Load(<snapshot/a7d2>, 0, 0) failed: Access Denied\n"
            "Ignoring \"a7d2\": failed to load snapshot a7d2: Access Denied\n")}) {
    EXPECT_EQ(diagnose(output).cause, problem::refused) << output;
    EXPECT_TRUE(diagnose_success(output).value_or(diagnosis{}).line.ends_with("Access Denied"))
        << output;
  }
  EXPECT_FALSE(diagnose_success(retry(load, archived)));
}

TEST(refusal, is_any_request_to_the_target_that_has_not_succeeded_since) {
  EXPECT_EQ(diagnose(retry("List(data)", "cap exceeded") + verdict).cause, problem::refused);
  EXPECT_EQ(diagnose(retry("Save(<data/1>)", "cap exceeded")).cause, problem::refused);
  EXPECT_EQ(diagnose(check_of_0_14("Get \"http://s3/b\": EOF")).cause, problem::refused);
  EXPECT_EQ(diagnose(retry(load, "input/output error") + load +
                     " operation successful after 1 retries" + verdict)
                .cause,
            problem::damaged);
  EXPECT_EQ(diagnose("error: read /pool/backup/index: input/output error", 3).cause,
            problem::other);
}

TEST(refusal, is_lasting_once_restic_waits_for_half_a_minute_unless_the_server_is_busy_or_away) {
  const auto is_lasting = [](const std::string& reason, const char* delay) {
    return diagnose(retry(load, reason) + retry(load, reason, delay)).is_lasting;
  };
  for (const auto* delay : {"838.715629ms", "1.239414611s", "29.9s"})
    EXPECT_FALSE(is_lasting(archived, delay)) << delay;
  for (const auto* delay : {"30s", "41.5s", "1m2.5s"})
    EXPECT_TRUE(is_lasting(archived, delay)) << delay;
  for (const auto* reason : {"Please reduce your request rate.", "503 Service Unavailable",
                             "dial tcp: connection refused", "Get \"http://s3/b\": EOF"})
    EXPECT_FALSE(is_lasting(reason, "1m2.5s")) << reason;
}

TEST_F(runs, stop_restic_at_a_lasting_refusal_and_keep_their_repository) {
  has_old_backups();
  restic(R"(" check"*) echo ")" + retry(load, archived, "41.5s") + R"(" >&2; hang ;;)");
  EXPECT_THAT(run().said(), testing::AllOf(HasSubstr(archived), HasSubstr("--check-share none")));
  EXPECT_THAT(calls(), Not(testing::ContainsRegex(" (init|tag|forget)")));
}

TEST_F(runs, do_not_report_a_backup_as_deleted_that_is_still_listed) {
  has_old_backups();
  restic(R"(" forget"*) ;;)");
  const auto end = run();
  EXPECT_EQ(end.said(), "");
  EXPECT_FALSE(end.has_expired());
  EXPECT_THAT(end.warning(), HasSubstr("still lists a backup"));
}

TEST_F(runs, check_the_share_that_the_policy_sets) {
  EXPECT_EQ(run().said(), "");
  EXPECT_THAT(calls(), HasSubstr(" check\n"));
  work.run.set_subset(70);
  work.run.set_check_parts(100);
  EXPECT_EQ(run().said(), "");
  EXPECT_THAT(calls(), HasSubstr(" check --read-data-subset=70/100\n"));
}

TEST_F(runs, clear_the_mark_of_damage_only_after_a_full_check_has_passed) {
  ASSERT_TRUE(write_file(directory / "listed",
                         R"([{"id":"a1","tags":["good","taken=1","damaged"]}])", false));
  const auto clears = [this](const std::string& cases) {
    restic(cases);
    (void)run();
    return calls().find(" tag --remove doubted,damaged --tag good\n") != std::string::npos;
  };
  EXPECT_FALSE(clears(""));
  work.run.mutable_options()->set_full_check(true);
  EXPECT_FALSE(clears(R"(" check"*) fail "Load(<data/1>) failed: Access Denied" ;;)"));
  EXPECT_FALSE(clears(R"(" check"*) fail "repository contains errors" ;;)"));
  EXPECT_TRUE(clears(""));
}

TEST_F(runs, a_full_check_judges_an_abandoned_repository_again) {
  work.run.mutable_options()->set_full_check(true);
  const auto calls_if = [this](const std::string& check) {
    restic(R"("-2 snapshots"*) echo '[]' ;; " tag"*) ;; " check"*) )" + check + ";;");
    EXPECT_EQ(run().store(), path_of_cluster(0) + "-2");
    return calls();
  };
  EXPECT_THAT(calls_if(""), testing::EndsWith(" --add cleared\n"));
  EXPECT_THAT(calls_if("fail 'repository contains errors'"), HasSubstr("\n tag --remove cleared"));
  EXPECT_THAT(calls_if("fail 'Load(<data/1>) failed: Access Denied'"), Not(HasSubstr("\n tag")));
}

TEST_F(runs, a_malformed_backup_stays_damaged_after_a_full_check) {
  ASSERT_TRUE(write_file(directory / "listed",
                         R"([{"id":"a1","tags":["good","taken=1","malformed","cleared"]}])",
                         false));
  EXPECT_TRUE(store(target(), "s").list().value().at(0).damaged());
}

}  // namespace
}  // namespace blixard::backups
