// Tests what happens if others work on a target at the same time: a prune beside a read, and a
// second first contact.
#include <gmock/gmock.h>

#include "runtime/backups/targets/catalog.hpp"
#include "tests/unit/backups/targets/fake_restic.hpp"

namespace blixard::backups {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

class shared_target : public runs {
 protected:
  [[nodiscard]] tl::expected<std::string, failure> read_backup() const {
    pb::StoredBackup backup;
    backup.set_id("a1");
    backup.set_taken_ms(1);
    return store{target(), "s"}.read(backup, "disk");
  }
  [[nodiscard]] int calls_of(const std::string& words) const {
    const auto all = calls();
    int count = 0;
    for (auto at = all.find(words); at != std::string::npos; at = all.find(words, at + 1)) ++count;
    return count;
  }
  [[nodiscard]] static tl::expected<bool, failure> contact_server() {
    const auto server = parse_target(
        "s3://127.0.0.1/b", "RESTIC_PASSWORD=hush\nAWS_ACCESS_KEY_ID=k1\nAWS_SECRET_ACCESS_KEY=k2");
    return contact(server.value(), {true, "n1", std::chrono::milliseconds{0}}, {});
  }

  const std::string lacks_data = R"(fail "open data/12: no such file or directory")";
};

TEST_F(shared_target, a_read_continues_where_a_prune_has_interrupted_it) {
  restic(R"(*" dump"*) printf ab; [ -e once ] || { touch once; )" + lacks_data +
         R"(; }; printf cd ;;)");
  EXPECT_EQ(read_backup().value_or(""), "abcd");
}

TEST_F(shared_target, a_second_failure_with_the_same_index_is_damage) {
  has_old_backups();
  restic(R"(*" dump"*) printf ab; )" + lacks_data + " ;;");
  EXPECT_TRUE(blames_backup(read_backup().error()));
  EXPECT_EQ(calls_of(" dump "), 2);
}

TEST_F(shared_target, failures_while_the_index_changes_are_never_damage) {
  has_old_backups();
  restic(R"(*" list index"*) echo $$ ;; *" dump"*) printf ab; )" + lacks_data + " ;;");
  const auto why = read_backup().error();
  EXPECT_FALSE(blames_backup(why));
  EXPECT_THAT(why.message, HasSubstr("kept changing"));
  EXPECT_EQ(calls_of(" dump "), store::repeated_reads_max + 1);
}

TEST_F(shared_target, a_backup_that_is_deleted_during_a_read_is_not_damaged) {
  restic(R"(*" dump"*) printf ab; )" + lacks_data + " ;;");
  const auto why = read_backup().error();
  EXPECT_FALSE(blames_backup(why));
  EXPECT_THAT(why.message, HasSubstr("was deleted while it was read"));
}

TEST_F(shared_target, the_winner_on_a_server_removes_other_keys_before_it_sets_the_passphrase) {
  restic(R"(*" cat config"*) fail "repository does not exist" ;;
*" init") cat /dev/fd/3 >first ;;
*" key list"*) echo '[{"id":"aa","current":false},{"id":"bb","current":true}]' ;;
*" key passwd"*) cat /dev/fd/0 >second ;;)");
  EXPECT_TRUE(contact_server().value_or(false));
  EXPECT_EQ(read_file(directory / "first").value_or(""), "hush/n1");
  EXPECT_EQ(read_file(directory / "second").value_or(""), "hush");
  EXPECT_LT(calls().find("key remove aa"), calls().find("key passwd"));
  EXPECT_THAT(calls(), Not(HasSubstr("remove bb")));
}

TEST_F(shared_target, the_loser_on_a_server_waits_for_the_winner_but_not_for_ever) {
  const std::string loses = R"(*" init") touch made ;;
*" key list"*) fail "config cannot be loaded: ciphertext verification failed" ;;
*" cat config"*) [ -e made ] || fail "repository does not exist"; )";
  restic(loses + R"([ -e twice ] || { touch twice; fail "wrong password or no key found"; } ;;)");
  EXPECT_FALSE(contact_server().value());
  EXPECT_THAT(calls(), Not(HasSubstr("passwd")));

  std::filesystem::remove(directory / "made");
  restic(loses + R"(fail "wrong password or no key found" ;;)");
  EXPECT_EQ(contact_server().error().cause, problem::wrong_passphrase);
  EXPECT_EQ(calls_of("cat config"), contact_attempts_max);

  restic(R"(*) fail "wrong password or no key found" ;;)");
  EXPECT_EQ(contact_server().error().cause, problem::wrong_passphrase);
  EXPECT_EQ(calls_of("cat config"), passphrase_attempts_max);
}

pb::StoredBackup backup_at(std::int64_t hour) {
  pb::StoredBackup out;
  out.set_good(true);
  out.set_taken_ms(hour * 3'600'000);
  out.mutable_store()->set_url("/b");
  return out;
}

TEST(check_choice, a_backup_in_doubt_is_used_only_if_the_user_names_it) {
  std::vector all{backup_at(1), backup_at(2), backup_at(3), backup_at(25)};
  const auto refusal = [&](std::size_t chosen, const char* time,
                           const std::optional<error>& unread = {}) {
    const auto checked = describe::check_choice(all[chosen], all, time, unread);
    return checked ? "" : checked.error().message + "; " + checked.error().hint;
  };
  EXPECT_EQ(refusal(3, ""), "") << "it is suspect only for its release";
  const auto silent = make_error(errc::invalid_state, "the target /c does not respond");
  EXPECT_THAT(refusal(3, "", silent), HasSubstr("/c does not respond; run the command again"));
  EXPECT_THAT(refusal(3, "1970-01-02", silent), HasSubstr("--taken 1970-01-02T01:00:00Z"));
  EXPECT_EQ(refusal(3, "1970-01-02T01:00:00Z", silent), "");

  all[2].mutable_provenance()->set_replicas_differed(true);
  all[3].set_damaged(true);
  EXPECT_EQ(refusal(3, ""),
            "the backup of 1970-01-02 01:00:00Z is marked as damaged; --taken 1970-01-01T02:00:00Z "
            "selects the newest sound backup; --taken 1970-01-02T01:00:00Z uses this one all the "
            "same");
  EXPECT_EQ(refusal(3, "1970-01-02"), "") << "no other backup is from that day";
  EXPECT_THAT(refusal(2, "1970-01-01"), HasSubstr("taken from damaged replicas"));
  EXPECT_EQ(refusal(2, "1970-01-01 03"), "");
  all[0].set_damaged(true);
  all[1].set_good(false);
  EXPECT_THAT(refusal(3, ""), HasSubstr("no other backup is known to be sound"));
}

}  // namespace
}  // namespace blixard::backups
