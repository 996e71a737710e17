// Tests which restic commands a node runs, and when it kills restic. A shell script replaces restic
// here; tests/integration/stores uses the real program.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <filesystem>
#include <string>
#include <thread>

#include "messages/domain/retention.hpp"
#include "messages/limits.hpp"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/backups/targets/catalog.hpp"
#include "runtime/backups/targets/service.hpp"
#include "runtime/backups/targets/store.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "tests/unit/backups/targets/fake_restic.hpp"

namespace blixard::backups {
namespace {

using testing::HasSubstr;
using testing::Not;

pb::BackupTest failed_test(std::int64_t taken_ms) {
  pb::BackupTest test;
  test.set_verdict(pb::BackupTest::FAILED);
  test.mutable_why()->set_code(pb::Why::SAID);
  test.set_taken_ms(taken_ms);
  test.set_time_ms(taken_ms + 1);
  return test;
}

/// A listing confirms each deletion.
auto ends_by_forgetting(const std::string& ids) {
  return testing::ContainsRegex(" forget " + ids + "\n[^ ]* snapshots --json --no-lock\n$");
}

TEST_F(runs, forget_expired_and_unchecked_backups_of_their_policy_by_id) {
  has_old_backups();
  work.run.set_prunes(true);
  work.run.set_subset(7);
  const auto end = run();
  EXPECT_EQ(end.said(), "");
  EXPECT_THAT(calls(),
              testing::EndsWith(",run=5,policy=nightly,date=20261226,bytes=5 .\n"
                                " check --read-data-subset=7/30\n"
                                " tag --add good ee\n snapshots --json --no-lock\n forget b1 a1\n"
                                " snapshots --json --no-lock\n prune\n"));
  EXPECT_EQ(end.expired().ShortDebugString(), "count: 1 taken_ms: 1");
  EXPECT_TRUE(end.pruned());
  EXPECT_EQ(end.added_bytes(), 3U);
  EXPECT_FALSE(std::filesystem::exists(directory / "backup"));
}

TEST_F(runs, a_manual_run_does_not_expire_scheduled_backups) {
  has_old_backups();
  work.run.set_is_owed(false);
  EXPECT_EQ(run().said(), "");
  EXPECT_THAT(calls(), testing::AllOf(HasSubstr(",asked .\n"), ends_by_forgetting("b1")));
}

TEST_F(runs, forget_nothing_unless_the_new_backup_is_good) {
  has_old_backups();
  for (const auto* failing : {R"(" backup"*) fail "a file could not be read" 3 ;;)",
                              R"(" check"*) kill -9 $$ ;;)", R"(" tag"*) ;;)"}) {
    restic(failing);
    EXPECT_NE(run().error(), 0U) << failing;
    EXPECT_THAT(calls(), Not(HasSubstr("forget"))) << failing;
  }
}

TEST_F(runs, succeed_even_if_older_backups_cannot_be_deleted) {
  has_old_backups();
  restic(R"(" forget"*) fail "Access Denied" ;;)");
  const auto end = run();
  EXPECT_EQ(end.error(), 0U);
  EXPECT_THAT(end.warning(), HasSubstr("older backups were not deleted"));
}

TEST_F(runs, only_a_retry_removes_a_live_lock_and_it_does_not_prune) {
  has_old_backups();
  work.run.set_prunes(true);
  restic(R"(" unlock --remove-all") touch free ;;
            " check"*) [ -e free ] || fail "repository is already locked" ;;)");
  EXPECT_EQ(static_cast<errc>(run().error()), errc::conflict);
  EXPECT_THAT(calls(), Not(HasSubstr("--remove-all")));
  work.run.set_attempt(2);
  const auto end = run();
  EXPECT_EQ(end.said(), "");
  EXPECT_FALSE(end.pruned());
  EXPECT_THAT(calls(), Not(HasSubstr("prune")));
}

TEST_F(runs, on_a_full_target_prune_and_retry_once_but_keep_what_the_rules_keep) {
  has_old_backups();
  restic(R"(" backup"*) fail "no space left on device" ;;)");
  const auto end = run();
  EXPECT_EQ(end.said(),
            "the target /b is full; free space on the target, or keep fewer backups: "
            "`policy set nightly --keep 1`, then `policy run nightly`");
  EXPECT_FALSE(end.has_expired());
  EXPECT_THAT(calls(), testing::ContainsRegex(
                           " \\.\n forget b1\n snapshots [^\n]*\n prune --max-repack-size=0\n "
                           "backup [^\n]*\n prune --max-repack-size=0\n$"));
}

TEST_F(runs, on_a_full_target_keeping_fewer_backups_makes_room) {
  has_old_backups();
  work.run.mutable_keep()->Clear();
  work.run.mutable_keep()->set_last(1);
  restic(R"(" forget"*a1) touch room; echo '[]' >tagged ;;
            " backup"*) [ -e room ] || fail "no space left on device"
            echo '{"message_type":"summary","snapshot_id":"ee"}' ;;)");
  const auto end = run();
  EXPECT_EQ(end.said(), "");
  EXPECT_THAT(calls(), testing::EndsWith(" tag --add good ee\n snapshots --json --no-lock\n forget "
                                         "a2\n snapshots --json --no-lock\n"));
  EXPECT_THAT(end.expired().taken_ms(), testing::ElementsAre(1, 2));
}

TEST_F(runs, a_full_target_never_costs_the_last_backup_that_can_be_trusted) {
  work.run.mutable_keep()->Clear();
  work.run.mutable_keep()->set_last(1);
  const auto forgotten = [this](const std::string& tags_of_newer) {
    const auto one = [](const std::string& n, const std::string& more) {
      return R"({"id":"a)" + n + R"(","tags":["good","policy=nightly","date=20261226","taken=)" +
             n + "\",\"" + more + "\"]}";
    };
    EXPECT_TRUE(write_file(directory / "listed",
                           "[" + one("1", "stopped") + "," + one("2", tags_of_newer) + "]", false));
    restic(R"(" backup"*) fail "no space left on device" ;;)");
    return run().expired().count();
  };
  EXPECT_EQ(forgotten("blixard=1"), 1U);
  EXPECT_EQ(forgotten("frozen"), 0U) << "the newer one is suspect";
  work.test = failed_test(2);
  EXPECT_EQ(forgotten("blixard=1"), 0U) << "the newer one is damaged";
}

TEST_F(runs, read_the_whole_repository_once_after_a_test_could_not_read_a_backup) {
  has_old_backups();
  work.run.set_subset(7);
  const auto check_after = [this](const pb::BackupTest& test) {
    work.test = test;
    restic("");
    EXPECT_EQ(run().said(), "");
    return calls();
  };
  EXPECT_THAT(check_after(failed_test(4)), HasSubstr(" check --read-data-subset=1/1\n"));
  EXPECT_THAT(check_after(failed_test(2)), HasSubstr("subset=7/30")) << "a backup has followed it";
  auto no_boot = failed_test(4);
  no_boot.mutable_why()->set_code(pb::Why::NO_SIGN_OF_LIFE);
  EXPECT_THAT(check_after(no_boot), HasSubstr("subset=7/30"));
}

TEST_F(runs, list_a_limited_number_of_deleted_backups_and_free_their_space) {
  std::string all;
  for (int i = 1; i <= expired_listed_max + 1; ++i)
    all += std::string{i == 1 ? "[" : ","} + R"({"id":")" + std::to_string(10 + i) +
           R"(","tags":["good","policy=nightly","date=20261226","taken=)" + std::to_string(i) +
           "\"]}";
  ASSERT_TRUE(write_file(directory / "listed", all + "]", false));
  const auto end = run();
  EXPECT_EQ(end.expired().count(), expired_listed_max + 1U);
  ASSERT_EQ(end.expired().taken_ms_size(), expired_listed_max);
  EXPECT_EQ(end.expired().taken_ms(0), 2);
  EXPECT_TRUE(end.pruned());
}

TEST_F(runs, add_their_repository_to_a_catalog_that_lacks_it) {
  has_old_backups();
  work.run.set_subset(1);
  restic(R"("catalog snapshots"*) echo '[]' ;;)");
  EXPECT_EQ(run().warning(), "");
  EXPECT_THAT(calls(), HasSubstr("--tag store=" + path_of_cluster(0)));
}

TEST_F(runs, a_server_is_probed_before_anything_with_a_long_timeout) {
  const auto server =
      parse_target("s3://127.0.0.1/b",
                   "RESTIC_PASSWORD=hush\nAWS_ACCESS_KEY_ID=key\nAWS_SECRET_ACCESS_KEY=secret")
          .value();
  restic(R"(*" cat config"*) fail "http: server gave HTTP response to HTTPS client" ;;)");
  EXPECT_EQ(contact(server, {.may_create = true}, {}).error().hint,
            "begin the URL with s3+http://");
  EXPECT_EQ(list_stores(server, {}).error().cause, problem::wrong_protocol);
}

TEST_F(runs, create_no_repository_if_the_catalog_is_missing) {
  restic(R"(*" snapshots"*|"catalog "*) fail "config: no such file or directory" ;;)");
  EXPECT_THAT(run().said(), testing::AllOf(HasSubstr("the target /b is empty, or not mounted"),
                                           HasSubstr("`policy set nightly --init`")));
  EXPECT_THAT(calls(), Not(HasSubstr("init")));
}

TEST_F(runs, skip_damaged_repositories_up_to_a_limit) {
  restic(R"(" snapshots"*|-[2-7]" snapshots"*) fail "ciphertext verification failed" ;;)");
  EXPECT_THAT(run().store(), testing::EndsWith("-" + std::to_string(stores_max)));
  restic(R"(*" snapshots"*) fail "ciphertext verification failed" ;;)");
  EXPECT_THAT(run().said(), HasSubstr("-8 is damaged"));
}

TEST_F(runs, abandon_a_repository_only_after_two_failed_checks) {
  restic(R"(" check"*) [ -e once ] || { touch once; fail "repository contains errors"; } ;;)");
  EXPECT_EQ(run().store(), path_of_cluster(0));
  restic(R"(" check"*) fail "repository contains errors" ;;)");
  EXPECT_EQ(run().store(), path_of_cluster(0) + "-2");
}

TEST_F(runs, never_pass_secrets_in_arguments_or_the_environment) {
  restic(R"(*) cat /proc/$$/cmdline /proc/$$/environ >seen; cat /dev/fd/3 /dev/fd/3; nice ;;)");
  const auto result = run_restic(target(), "s", {{"version"}}, {}).value();
  EXPECT_THAT(result, testing::MatchesRegex("hushhush1[0-9]\n"));
  const auto seen = read_file(directory / "seen").value();
  EXPECT_THAT(seen, HasSubstr("GOMAXPROCS=1"));
  EXPECT_THAT(seen, Not(HasSubstr("hush")));
  EXPECT_THAT(seen, Not(HasSubstr("HOME=")));
}

TEST_F(runs, store_the_disks_with_half_of_the_cpus) {
  restic(R"(*" backup --json"*) echo $GOMAXPROCS >cpus; fail "stop" ;;)");
  (void)run();
  EXPECT_EQ(read_file(directory / "cpus").value(),
            std::to_string(cpus_for_backup(std::thread::hardware_concurrency())) + "\n");
  EXPECT_EQ((std::array{cpus_for_backup(2), cpus_for_backup(12), cpus_for_backup(128)}),
            (std::array{2U, 6U, 8U}));
}

TEST_F(runs, never_start_restic_for_s3_without_keys) {
  const auto result = run_restic(check_target_url("s3://127.0.0.1/b").value(), "s", {{"init"}}, {});
  EXPECT_EQ(result.error().cause, problem::keys_refused);
  EXPECT_EQ(calls(), "");
}

TEST_F(runs, kill_restic_if_it_stalls_or_retries_a_permanent_error) {
  restic("*) hang ;;");
  EXPECT_EQ(run_restic(target(), "s", {{"check"}, std::chrono::seconds{0}}, {}).error().cause,
            problem::stalled);
  restic("*) echo 'retrying after 1s: read-only file system' >&2; hang ;;");
  EXPECT_EQ(run().said(), "the target /b is read-only");
}

TEST_F(runs, keep_restic_running_while_the_lease_is_renewed) {
  restic("*) sleep 3; echo done ;;");
  const restic_options options{.lease_left = [] { return std::chrono::milliseconds{2900}; }};
  EXPECT_EQ(run_restic(target(), "s", {{"prune"}}, options).value_or(""), "done\n");
}

TEST_F(runs, restic_is_killed_at_lease_expiry_even_if_the_node_is_frozen) {
  restic("*) hang ;;");
  bool is_expiring = false;  // set once the lease is about to expire
  bool has_died = false;
  restic_options options;
  options.lease_left = [&] {
    is_expiring = hangs();
    return std::chrono::milliseconds{is_expiring ? 100 : 600'000};
  };
  options.should_continue = [&] {  // Blocking in this callback simulates a frozen node.
    if (is_expiring) has_died = eventually([this] { return !hangs(); });
    return !is_expiring;
  };
  EXPECT_FALSE(run_restic(target(), "s", {{"prune"}}, options));
  EXPECT_TRUE(has_died);
}

TEST_F(runs, discard_a_partial_or_oversized_download) {
  const store from{target(), "s"};
  restic("*) echo half; fail 'ciphertext verification failed' ;;");
  pb::StoredBackup backup;
  backup.set_id("a1");
  EXPECT_EQ(from.dump(backup, "disk.qcow2", directory / "disk").error().cause, problem::damaged);
  EXPECT_FALSE(std::filesystem::exists(directory / "disk"));
  restic("*) echo four ;;");
  EXPECT_TRUE(from.dump(backup, "disk.qcow2", directory / "disk", 5));
  EXPECT_FALSE(from.dump(backup, "disk.qcow2", directory / "disk", 4));
}

TEST_F(runs, deleting_the_only_backup_prunes_the_repository_only_if_the_vm_is_deleted) {
  const auto path = path_of_vm(0, "default", "web", 7);
  const auto entry = [&](const std::string& more) {
    return R"({"id":"c1","tags":["cluster=0","store=)" + path + "\"," + more + "]}";
  };
  restic(R"("catalog snapshots"*) cat catalog ;;)");
  ASSERT_TRUE(write_file(
      directory / "catalog",
      "[" + entry(R"("since=1","used")") + "," + entry(R"("since=2","emptied")") + "]", false));
  ASSERT_TRUE(write_file(directory / "listed", R"([{"id":"a1","tags":["taken=3"]}])", false));
  pb::StoreErrand request;
  request.mutable_remove()->set_vm("web");
  request.mutable_remove()->set_all(true);
  std::size_t deleted = 0;
  target_request_info info;
  info.targets = {work.target};
  info.vm_id = 7;
  info.on_deleted = [&](const auto& backups) { deleted += backups.size(); };
  // Finds the backup although the catalog marks the repository as emptied.
  ASSERT_TRUE(execute_target_request(request, info, {}));
  EXPECT_EQ(deleted, 1U);
  EXPECT_THAT(calls(), ends_by_forgetting("a1"));

  info.vm_id = 8;  // a new VM has the name
  EXPECT_THAT(execute_target_request(request, info, {}).error().message,
              HasSubstr("belong to an earlier VM"));
  EXPECT_EQ(deleted, 1U);

  info.vm_id = 0;  // the VM is deleted, so no later run will prune
  ASSERT_TRUE(execute_target_request(request, info, {}));
  EXPECT_THAT(calls(), testing::AllOf(HasSubstr(" prune\n"), testing::EndsWith("--tag emptied\n")));
}

TEST_F(runs, a_restored_vm_owns_the_backups_with_its_identity_and_keeps_the_newest) {
  const auto path = path_of_vm(0, "default", "web", 7);
  restic(R"("catalog snapshots"*) echo '[{"id":"c1","tags":["store=)" + path + R"("]}]' ;;
            *" dump"*) cat manifest ;;)");
  archive::manifest about;
  about.files.emplace_back();
  about.had.set_uuid(std::string(16, 'u'));
  about.had.mutable_origin()->set_identity(std::string(16, 'i'));
  ASSERT_TRUE(write_file(directory / "manifest", archive::text_of(about), false));
  ASSERT_TRUE(write_file(
      directory / "listed",
      R"([{"id":"a1","tags":["good","taken=1"]},{"id":"a2","tags":["good","taken=2"]}])", false));
  pb::StoreErrand request;
  request.mutable_list()->set_vm("web");
  target_request_info info;
  info.targets = {work.target};
  info.vm_id = 8;
  for (const char identity : {'u', 'i'}) {
    info.identity = std::string(16, identity);
    EXPECT_EQ(execute_target_request(request, info, {})->backups(1).is_of_earlier_vm(),
              identity != 'i');
  }
  request.mutable_remove()->set_vm("web");
  request.mutable_remove()->set_all(true);
  const auto deleted = execute_target_request(request, info, {}).value().backups();
  ASSERT_EQ(deleted.size(), 1);
  EXPECT_EQ(deleted[0].id(), "a1");
}

TEST_F(runs, only_a_limited_number_of_repositories_is_read_for_their_identity) {
  std::vector<pb::StoredBackup> all(compared_stores_max + 1);
  for (std::uint64_t id = 10; auto& one : all) {
    one.set_good(true);
    one.mutable_store()->set_path(path_of_vm(0, "default", "web", ++id));
  }
  archive::manifest about;
  about.files.emplace_back();
  about.had.set_uuid(std::string(16, 'u'));
  ASSERT_TRUE(write_file(directory / "manifest", archive::text_of(about), false));
  restic(R"(*" dump"*) cat manifest ;;)");
  mark_earlier_vms(target(), 0, 8, about.had.uuid(), {}, all);
  EXPECT_TRUE(all.front().is_of_earlier_vm());
  EXPECT_EQ(std::ranges::count_if(all, &pb::StoredBackup::is_of_earlier_vm), 1);
}

TEST_F(runs, deleting_all_backups_of_a_vm_keeps_those_that_may_be_its_last_sound_one) {
  const auto path = path_of_vm(0, "default", "web", 7);
  restic(R"("catalog snapshots"*) echo '[{"id":"c1","tags":["store=)" + path + R"("]}]' ;;)");
  pb::StoreErrand request;
  request.mutable_remove()->set_vm("web");
  request.mutable_remove()->set_all(true);
  target_request_info info;
  info.targets = {work.target};
  info.vm_id = 7;
  const auto deleted = [&](const std::string& tag_of_newest) {
    EXPECT_TRUE(write_file(directory / "listed",
                           R"([{"id":"a1","tags":["good","stopped","taken=1"]},
                               {"id":"a2","tags":["good","stopped","taken=2"]},
                               {"id":"a3","tags":["good","taken=3",")" +
                               tag_of_newest + "\"]}]",
                           false));
    return execute_target_request(request, info, {}).value_or(pb::StoreReport{}).backups_size();
  };
  EXPECT_EQ(deleted("stopped"), 2);
  EXPECT_EQ(deleted("frozen"), 1) << "the newest is suspect";
  info.tests["/b"] = failed_test(3);
  EXPECT_EQ(deleted("stopped"), 0) << "the newest is damaged";
}

TEST_F(runs, target_requests_are_limited_and_private_to_their_caller) {
  restic("*) hang ;;");
  target_requests all;
  pb::StoreErrand request;
  *request.mutable_target() = work.target;
  request.mutable_list();
  for (std::uint64_t id = 1; id <= target_requests::running_max; ++id) {
    request.set_id(id);
    EXPECT_FALSE(all.ask(request, "alice", {}).value().ended());
  }
  EXPECT_EQ(all.ask(request, "bob", {}).error().code, errc::overloaded);
  request.set_again(true);
  EXPECT_TRUE(all.ask(request, "alice", {}));
  EXPECT_EQ(all.ask(request, "bob", {}).error().code, errc::invalid_state);
}

TEST_F(runs, finished_target_requests_are_evicted_oldest_first) {
  target_requests all;
  pb::StoreErrand request;
  request.mutable_list();
  for (std::uint64_t id = 0; id <= target_requests::known_max; ++id) {
    request.set_id(id);
    ASSERT_TRUE(eventually([&] { return all.ask(request, "alice", {}).value().ended(); }));
  }
  request.set_again(true);
  request.set_id(1);
  EXPECT_TRUE(all.ask(request, "alice", {}));
  request.set_id(0);
  EXPECT_FALSE(all.ask(request, "alice", {}));
}

TEST_F(runs, a_protected_backup_neither_expires_nor_counts_for_the_rules) {
  work.run.mutable_keep()->Clear();
  work.run.mutable_keep()->set_last(2);
  const auto one = [](const std::string& n, const std::string& more) {
    return R"({"id":"a)" + n + R"(","tags":["good","policy=nightly","date=20261226","taken=)" + n +
           '"' + more + "]}";
  };
  const std::string is_protected = R"(,"protected")";
  ASSERT_TRUE(write_file(directory / "listed",
                         "[" + one("1", is_protected) + "," + one("2", "") + "," + one("3", "") +
                             "," + one("4", is_protected) + "]",
                         false));
  EXPECT_EQ(run().said(), "");
  EXPECT_THAT(calls(), ends_by_forgetting("a2"));
}

// ---------------------------------------------------------------- the disks of a VM

/// Fixture for the backups of a stopped VM, which has the good backup a2 with one layer. Each
/// `restic backup` records the first letter of each layer, which is 0 for a placeholder.
class vm_runs : public runs {
 protected:
  void SetUp() override {
    work.run.set_vm_id(7);
    work.run.set_writes_layers(true);
    write_to_disk(0);
    here.free_bytes = [this](const std::string&) { return free_bytes; };
    here.open_view = [this](const auto&, const disks::mark_request& mark, const auto&...) {
      const auto replica = disks::directory_of(directory.path(), "d");
      disks::vm_view view{.vm = 7,
                          .is_stopped = true,
                          .blixard_version = "1.2+3",
                          .lease = std::make_shared<disks::view_lease>()};
      view.disks.push_back({.id = "d", .bytes = disk_bytes, .file = replica + "/data"});
      disks::mark_idle_replica(replica, mark, view.disks[0]);
      return view;
    };
    restic_with("");
    ASSERT_EQ(run().why_full(), "it is the first backup in its repository");
    lists(R"("good","layers","stopped","taken=3")");
  }
  void write_to_disk(std::uint64_t offset) const {
    const auto file = disks::replica_file::open(directory.path(), "d", disk_bytes, "{}").value();
    ASSERT_TRUE(file.write(offset, std::as_bytes(std::span{"data"})));
    file.changes().close();
  }
  void lists(const std::string& tags) const {
    ASSERT_TRUE(write_file(directory / "listed", R"([{"id":"a2","tags":[)" + tags + "]}]", false));
  }
  /// Installs the fake restic. `with_parent` is the shell code for `restic backup --parent`; `more`
  /// adds other `case` branches.
  void restic_with(const std::string& with_parent, const std::string& more = "") const {
    const std::string note =
        R"(echo $store $(head -qc1 backup/disk/*/*/* backup/*.qcow2 2>&- | tr '\0' 0) >>stored; cp backup/index . 2>&-;)";
    restic(R"(*"-2 snapshots"*) fail "config: no such file or directory" ;; "catalog "*) ;;
              *" dump --no-lock a2 index") cat index ;;
              *" --parent "*) )" +
           note + with_parent + R"( ;;
              *" --force "*) )" +
           note + summary("ee", 0) + ";;" + more);
    std::filesystem::remove(directory / "stored");
  }
  static std::string summary(const std::string& id, int unread) {
    return R"(echo '{"message_type":"summary","snapshot_id":")" + id + R"(","files_unmodified":)" +
           std::to_string(unread) + "}'";
  }
  [[nodiscard]] std::string stored() const { return read_file(directory / "stored").value_or(""); }

  static constexpr std::uint64_t disk_bytes = limits::GiB;
  std::uint64_t free_bytes = limits::GiB;
};

TEST_F(vm_runs, read_only_what_has_changed_since_the_last_good_backup) {
  write_to_disk(300 * limits::MiB);
  restic_with(summary("ee", 1));
  const auto end = run();
  EXPECT_EQ(end.said() + end.why_full(), "");
  EXPECT_EQ(end.read_bytes(), 64 * limits::KiB);
  EXPECT_THAT(stored(), testing::MatchesRegex("[^ ]* 0\\.\n"));
}

TEST_F(vm_runs, say_why_they_have_read_everything) {
  const auto why_full = [this] {
    restic_with(summary("ee", 1));
    const auto end = run();
    EXPECT_THAT(stored(), testing::MatchesRegex("[^ ]* D\n"));
    EXPECT_THAT(calls(), Not(HasSubstr("--parent")));
    return end.why_full();
  };
  std::filesystem::remove(directory / "disks/d/changes");
  EXPECT_THAT(why_full(), HasSubstr("were not all tracked"));
  ASSERT_TRUE(write_file(directory / "index", "junk", false));
  EXPECT_THAT(why_full(), HasSubstr("is damaged"));
  work.test = failed_test(3);
  EXPECT_EQ(why_full(), "a backup could not be restored");
  work.test.Clear();
  work.run.mutable_options()->set_full(true);
  EXPECT_EQ(why_full(), "a full backup was requested");
  work.run.clear_options();
  work.vm.add_disks()->set_differed_index(4);
  EXPECT_EQ(why_full(), "a verification has found that the replicas differ");
  lists(R"("good","layers","taken=3")");
  EXPECT_EQ(why_full(), "the previous backup is suspect");
  lists(R"("good","taken=3")");
  EXPECT_THAT(why_full(), HasSubstr("an earlier format"));
  lists(R"("layers","taken=3")");
  EXPECT_THAT(why_full(), HasSubstr("the first backup"));
}

TEST_F(vm_runs, record_the_version_and_build_on_a_backup_that_has_one) {
  lists(R"("good","layers","blixard=1.2+3","taken=3")");
  restic_with(summary("ee", 1));
  EXPECT_EQ(run().why_full(), "");
  EXPECT_THAT(calls(), HasSubstr(",stopped,blixard=1.2+3 .\n"));
}

TEST_F(vm_runs, write_layers_also_for_a_run_that_an_earlier_release_has_begun) {
  work.run.set_writes_layers(false);
  restic_with("");
  EXPECT_EQ(run().said(), "");
  EXPECT_THAT(calls(), HasSubstr("layers"));
}

TEST_F(vm_runs, check_the_free_space_first_and_store_one_batch_at_a_time) {
  if (disks::has_reflinks(directory.path())) GTEST_SKIP() << "with reflinks, layers take no space";
  write_to_disk(256 * limits::MiB);
  write_to_disk(512 * limits::MiB);
  restic_with("case $* in *a2*) " + summary("b1", 1) + ";; *) " + summary("ee", 2) + "; esac");
  free_bytes = 100 * limits::KiB;
  EXPECT_THAT(run().said(), HasSubstr("not enough free space"));
  EXPECT_EQ(stored(), "");
  EXPECT_FALSE(std::filesystem::exists(directory / "backup"));
  free_bytes = 200 * limits::KiB;
  EXPECT_EQ(run().said(), "");
  EXPECT_THAT(stored(), testing::MatchesRegex("[^ ]* 0D\n[^ ]* 00D\n"));
  EXPECT_THAT(calls(), testing::AllOf(HasSubstr(" --parent b1 "), ends_by_forgetting("b1")));
}

TEST_F(vm_runs, store_everything_again_if_restic_may_have_read_a_placeholder) {
  const auto vm_store = path_of_vm(0, "", "", 7).substr(1);
  for (const auto& does : {std::string{"fail 'a file could not be read' 3"}, summary("dd", 0)}) {
    lists(R"("good","layers","stopped","taken=3")");
    restic_with(R"(echo '[{"id":"dd","tags":["taken=9"]}]' >listed;)" + does);
    EXPECT_EQ(run().why_full(), "the repository lacks a part of the previous backup");
    EXPECT_THAT(stored(), testing::MatchesRegex("[^ ]* 0\n[^ ]* D\n"));
    EXPECT_THAT(
        calls(),
        testing::EndsWith(" tag --add good ee\n" + vm_store + " snapshots --json --no-lock\n" +
                          vm_store + " forget dd\n" + vm_store + " snapshots --json --no-lock\n"));
  }
}

TEST_F(vm_runs, write_the_full_disk_to_a_new_repository) {
  restic_with(summary("dd", 1),
              R"(*"-2 check"*) ;; *" check"*) fail "repository contains errors" ;;)");
  EXPECT_EQ(run().said(), "");
  EXPECT_THAT(stored(), testing::MatchesRegex("[^ ]* 0\n[^ ]*-2 D\n"));
}

/// Fixture with a backup service whose restic hangs in the middle of a run.
class backup_service : public runs {
 protected:
  void SetUp() override {
    restic(R"(" check"*) hang ;;)");
    node.start(0);
    ASSERT_TRUE(node.set_current_run(5, false));
    node.begin(work);
    ASSERT_TRUE(eventually([this] { return hangs(); }));
  }
  [[nodiscard]] service::settings settings() {
    service::settings s;
    s.here = here;
    s.propose = [this](const pb::Command& c) {
      if (!c.has_run_end()) return;
      code = static_cast<errc>(c.run_end().error());
      is_overdue = c.run_end().overdue();
      ++ends;
    };
    s.here.lease_left = [this] { return std::chrono::minutes{has_lease ? 10 : 0}; };
    s.report_interval = std::chrono::milliseconds{5};
    return s;
  }

  std::atomic<bool> has_lease{true};
  std::atomic<errc> code{errc::ok};
  std::atomic<bool> is_overdue{false};
  std::atomic<int> ends{0};
  service node{settings()};
};

TEST_F(backup_service,
       restic_is_killed_when_the_lease_expires_and_the_failure_is_reported_repeatedly) {
  has_lease = false;
  ASSERT_TRUE(eventually([this] { return ends >= 3; }));
  EXPECT_EQ(code, errc::unavailable);
  EXPECT_FALSE(hangs());
}

TEST_F(backup_service, a_cancelled_run_finishes_only_after_restic_has_exited) {
  EXPECT_FALSE(node.set_current_run(5, true));
  ASSERT_TRUE(eventually([this] { return ends > 0; }));
  EXPECT_EQ(code, errc::cancelled);
  EXPECT_FALSE(is_overdue);
  EXPECT_FALSE(hangs());
}

TEST_F(backup_service, a_run_is_stopped_at_its_time_limit) {
  work.run.set_id(6);
  work.run.set_limit_seconds(1);
  ASSERT_TRUE(node.set_current_run(6, false));
  node.begin(work);
  ASSERT_TRUE(eventually([this] { return ends > 0; }));
  EXPECT_TRUE(is_overdue);
}

TEST_F(backup_service, a_run_missing_from_the_cluster_state_is_killed_without_a_report) {
  EXPECT_FALSE(node.set_current_run(0, false));
  EXPECT_TRUE(eventually([this] { return !hangs(); }));
  node.stop();
  EXPECT_EQ(ends, 0);
}

}  // namespace
}  // namespace blixard::backups
