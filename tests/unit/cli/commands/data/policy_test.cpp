// Tests the policy commands: the requests that they send and the output that they print.
#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/commands/data/target_request.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/format.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;

invocation typed(const std::string& line) { return *parse_command(*split_words(line)); }

/// Returns the policy that the command sends, or the error message if the command is rejected.
std::string sent(const std::string& line) {
  const auto inv = typed(line);
  const auto made = inv.spec->build(inv, {});
  if (!made) return made.error().message;
  pb::Command c;
  EXPECT_TRUE(c.ParseFromArray(made->body.data(), static_cast<int>(made->body.size())));
  return (c.has_policy_set() ? c.policy_set().ShortDebugString()
                             : c.policy_create().policy().ShortDebugString());
}

std::string policy_output(const std::string& line, const std::string& answer) {
  auto a = std::make_shared<pb::Answer>();
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(answer, a.get()));
  command_result r;
  r.answer = a;
  r.index = log_index{10};
  return render_text(r, typed(line));
}

TEST(policy, a_backup_has_defaults_and_includes_cluster_state_unless_limited_to_another_tenant) {
  EXPECT_EQ(sent("policy create n --all --zone UTC --to /t/"),
            R"(name: "n" tenant: "default" minute: 120 zone: "UTC" keep { days: 7 weeks: 4 )"
            R"(months: 6 } url: "/t" tests: true with_state: true unattached_disks: true)");
  EXPECT_EQ(
      sent("policy create n --label '!a' --zone UTC --to /t --tenant shop --test off --keep 3"),
      R"(name: "n" tenant: "shop" labels { key: "a" exists: true negate: true } minute: 120 )"
      R"(zone: "UTC" keep { last: 3 } url: "/t")");
}

TEST(policy, accepts_values_in_common_notations) {
  for (const auto& [flags, part] : std::vector<std::pair<std::string, std::string>>{
           {"--at 7:05", "minute: 425 } fields: 6"},
           {"--on Mon-Fri", "weekdays: 31 } fields: 7"},
           {"--on 'saturday, sunday'", "weekdays: 96"},
           {"--on fri-mon", "weekdays: 113"},
           {"--on daily", R"({ name: "n" } fields: 7)"},
           {"--keep '1Y, 14d,2'", "keep { last: 2 days: 14 years: 1 }"},
           {"--limit-upload 10M", "upload_kib: 10240"},
           {"--check-share 1/256", "check_parts: 256 }"},
           {"--check-share 10%", "check_parts: 10 }"},
           {"--check-share 0.5%", "check_parts: 200 }"},
           {"--check-share all", "check_parts: 1 }"},
           {"--check-share none", "check_parts: 0 }"},
           {"--check-share 0%", "check_parts: 0 }"},
           {"--check-share 1/30", R"({ name: "n" } fields: 49)"},
           {"--time-limit 1.5h", "limit_seconds: 5400 } fields: 16"},
           {"--every 1.5h", "every_minutes: 90"},
           {"--freeze-timeout 2m", "freeze_seconds: 120"},
           {"--resume", R"({ name: "n" } fields: 15)"},
           {"--all", R"({ name: "n" } fields: 4 fields: 5)"}})
    EXPECT_THAT(sent("policy set n " + flags), HasSubstr(part)) << flags;
}

TEST(policy, rejects_ambiguous_input) {
  for (const auto& [line, why] : std::vector<std::pair<std::string, std::string>>{
           {"set n --at 24:00", "not a time of day"},
           {"set n --at 2", "not a time of day"},
           {"set n --at 2:5", "not a time of day"},
           {"set n --on mo", R"("mo" is not a day)"},
           {"set n --on mon,", R"("" is not a day)"},
           {"set n --keep 0d", R"("0d" is not a retention rule)"},
           {"set n --keep 24h", R"("24h" is not a retention rule)"},
           {"set n --keep 7d,3d", R"("3d" repeats a rule)"},
           {"set n --zone Berlin", "not a known time zone"},
           {"set n --limit-upload 10", "not between 1K"},
           {"set n --check-share 1/257", "not a share from 1/256 to all"},
           {"set n --check-share 1/0", "not a share from 1/256 to all"},
           {"set n --check-share 2/3", "not a share from 1/256 to all"},
           {"set n --check-share 10", "not a share from 1/256 to all"},
           {"set n --check-share 0.01%", "not a share from 1/256 to all"},
           {"set n --check-share 101%", "not a share from 1/256 to all"},
           {"set n --check-share nan%", "not a share from 1/256 to all"},
           {"set n --time-limit 6", "not a duration from 1s to 720h"},
           {"set n --time-limit 0s", "not a duration from"},
           {"set n --time-limit 31d", "not a duration from"},
           {"set n --every 7h", "divides a day"},
           {"set n --every 15", "divides a day"},
           {"set n --every 90s", "divides a day"},
           {"set n --freeze-timeout 2h", "--freeze-timeout"},
           {"set n --all --vm a", "cannot be combined with"},
           {"set n --pause --resume", "cannot be combined"},
           {"set n", "needs at least one setting to change"},
           {"create n --do stop --at 18:00", "must select VMs"},
           {"create n --do stop --all", "needs --at"},
           {"create n --do snapshot --all --to /t", "only for --do backup"},
           {"create n --all", "need a target"}})
    EXPECT_THAT(sent("policy " + line), HasSubstr(why)) << line;
}

TEST(target_request, waits_for_a_busy_node_but_not_for_ever) {
  const reply busy = tl::unexpected(make_error(errc::overloaded, "too many requests"));
  target_request request{1000};
  (void)request.start({});
  for (int i = 0; i < target_request::refusals_max; ++i) ASSERT_TRUE(request.on_reply(busy));
  EXPECT_FALSE(request.on_reply(busy));
  EXPECT_EQ(request.end().failure.code, errc::overloaded);
}

TEST(backup_restore, rejects_flags_that_contradict_each_other) {
  for (const auto& [flags, why] : std::vector<std::pair<std::string, std::string>>{
           {"--all --vm a", "--vm is for a single VM"},
           {"--label a=b --taken 2026", "--taken is for a single VM"},
           {"--all a.qcow2", "FILE cannot be combined"},
           {"--all --replace", "go together"},
           {"--vm a --accept-loss", "needs --replace"},
           {"--vm a --replace --ip 10.0.0.2", "keeps the VM's settings"},
           {"--vm a --start", "only for --all"},
           {"a.qcow2 --replace", "--replace"}})
    EXPECT_THAT(sent("backup restore " + flags), HasSubstr(why)) << flags;
}

TEST(policy, list_reports_problems_and_escapes_control_characters) {
  EXPECT_EQ(
      policy_output("policy list", R"(policies {
    items { name: "evening" tenant: "shop" action: STOP minute: 1080 weekdays: 95 zone: "UTC"
            paused: true }
    items { name: "nightly" tenant: "default" minute: 120 zone: "Europe/Berlin"
            next_ms: 1799110800000 counts { good: 40 late: 2 }
            covers { vm_id: 1 tenant: "default" vm: "db" standing: LATE late_ms: 1799024400000
                     good_ms: 1798851612000 trouble: "the target is full\033[2J" } } })"),
      "POLICY        ACTION  WHEN                   NEXT                  VMS\n"
      "shop/evening  stop    mon-fri,sun 18:00 UTC  paused                all VMs of tenant shop\n"
      "nightly       backup  02:00 Europe/Berlin    Tue 2027-01-05 02:00  40 good, 2 late\n\n"
      "nightly, db: LATE since 2027-01-04 01:00:00Z; last good 2027-01-02 01:00:12Z; the "
      "target is full\\x1b[2J\n`policy show nightly` lists the remaining VMs\n");
}

TEST(policy, list_warns_about_names_and_labels_that_match_no_vm) {
  EXPECT_THAT(
      policy_output("policy list", R"(policies {
    items { name: "a" labels { key: "evn" value: "prod" } }
    items { name: "b" vms: ["db", "wbe"] counts { good: 1 } }
    items { name: "c" vms: ["db", "db"] counts { never: 1 } }
    items { name: "new" sweep {} } })"),
      ::testing::EndsWith("\n\na matches no VMs: check the policy's labels, VM names and tenant\n"
                          "b matches only 1 of the 2 VMs that it names\n"));
}

TEST(policy, warns_about_settings_that_have_no_effect) {
  const auto changed = [](const std::string& fields) {
    const auto text = policy_output("policy set n --resume",
                                    "policies { items { name: 'n' sweep {} " + fields + " } }");
    return text.substr(text.find('\n') + 1);
  };
  EXPECT_EQ(changed("keep { days: 7 weeks: 4 months: 6 years: 2 } expect: 'up' tests: true"), "");
  EXPECT_EQ(changed("keep { years: 1 }"), "");
  EXPECT_EQ(changed("weekdays: 1 keep { days: 4 weeks: 5 }"), "");
  for (const auto& [fields, warning] : std::vector<std::pair<std::string, std::string>>{
           {"selects_none: true", "n matches no VMs"},
           {"action: STOP unmatched_vms: 'wbe'", "does not match: wbe\n"},
           {"action: STOP clashes_with: 'm'", "n and m start and stop the same VMs"},
           {"expect: 'up'", "--expect has no effect"},
           {"keep { days: 7 years: 1 }", "1y keeps nothing"},
           {"weekdays: 1 keep { days: 4 weeks: 4 }", "4w keeps nothing"},
           {"keep { days: 30 weeks: 4 }", "4w keeps nothing"}})
    EXPECT_THAT(changed(fields), HasSubstr(warning)) << fields;
}

TEST(policy, a_backup_run_names_the_backups_that_it_deleted) {
  EXPECT_THAT(
      policy_output("backup run db",
                    "vm { policies { policy: 'n' expired { count: 3 taken_ms: 86400000 } } }"),
      HasSubstr(
          "\nthe --keep rules of n deleted the backups of 1970-01-02 00:00:00Z and 2 older\n"));
}

TEST(policy, a_passphrase_given_instead_of_a_file_is_not_echoed) {
  const auto target = target_of(typed("policy set n --to /t --secrets RESTIC_PASSWORD=x"), "--to");
  ASSERT_FALSE(target);
  EXPECT_EQ(target.error().message, "--secrets: expected a file name, not the passphrase itself");
}

TEST(policy, show_says_why_a_test_or_a_start_did_not_happen) {
  EXPECT_THAT(policy_output("policy show n", R"(policies { items { name: "n"
    covers { vm_id: 1 tenant: "default" vm: "db" test { verdict: PASSED } untried {}
             trouble: "no room" warning: "not pruned" } } })"),
              ::testing::ContainsRegex("not tried +no room; not pruned\n"));
  EXPECT_THAT(policy_output("policy show n", R"(policies { items { name: "n" action: START
    covers { vm_id: 1 tenant: "default" vm: "db" action: START failed_ms: 86400000
             trouble: "no room" } } })"),
              ::testing::ContainsRegex("SKIPPED +NOTE\ndb +1970-01-02 00:00:00Z +no room\n"));
}

TEST(policy, a_run_that_was_waited_for_counts_its_vms_and_bytes_and_names_the_skipped_ones) {
  const auto output = [](const std::string& action, const std::string& of_third = {}) {
    return policy_output("policy run n --wait", "policies { items { name: 'n' action: " + action +
                                                    R"(
      counts { good: 3 }
      covers { vm_id: 1 tenant: "default" vm: "db" good_id: 11 bytes: 2048 added_bytes: 1024 }
      covers { vm_id: 2 tenant: "default" vm: "web" good_id: 12 bytes: 1024 added_bytes: 1024 }
      covers { vm_id: 3 tenant: "shop" vm: "new" good_id: 9 bytes: 4096 )" +
                                                    of_third + " } } }");
  };
  EXPECT_EQ(output("BACKUP"),
            "n has backed up 2 VMs (3K), which added 2K to the target\n"
            "skipped shop/new: its disk has no data yet\n");
  EXPECT_THAT(output("SNAPSHOT"), HasSubstr("n has taken snapshots of 2 VMs\nskipped shop/new"));
  EXPECT_THAT(output("FOLLOW", "followed { is_outdated: true }"),
              HasSubstr("n has current copies of 2 VMs (3K)\nskipped shop/new: probably deleted"));
}

TEST(policy, a_vm_shows_its_last_good_backup_and_its_last_test) {
  const auto text = policy_output("vm show db", R"(vm { spec { name: "db" }
    policies { policy: "nightly" vm_id: 1 standing: GOOD good_ms: 1798851612000
               test { verdict: PASSED time_ms: 1798851700000 } }
    policies { policy: "evening" action: STOP } })");
  EXPECT_THAT(text, HasSubstr("policy nightly: last good 2027-01-02 01:00:12Z\n"));
  EXPECT_THAT(text, HasSubstr("passed 2027-01-02 01:01:40Z\n"));
  EXPECT_THAT(text, ::testing::ContainsRegex("stopped by +policy evening\n"));
}

}  // namespace
}  // namespace blixard::cli
