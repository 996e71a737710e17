// Tests the URLs and secrets of backup targets, and the diagnosis of restic's error output.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "runtime/backups/targets/catalog.hpp"
#include "runtime/backups/targets/restic.hpp"
#include "runtime/backups/targets/restic_errors.hpp"
#include "runtime/base/text/backup_target.hpp"

namespace blixard::backups {
namespace {

using testing::HasSubstr;
using testing::Not;

std::string error_of(std::string_view url, const std::string& secrets) {
  const auto target = parse_target(url, secrets);
  return target ? "taken" : target.error().message + "; " + target.error().hint;
}

TEST(target, is_translated_to_a_restic_repository) {
  for (const auto& [url, repository] : std::vector<std::pair<const char*, const char*>>{
           {"/mnt/b/", "/mnt/b/a/web.1"},
           {"s3://s3.example:9000/bucket/dir", "s3:https://s3.example:9000/bucket/dir/a/web.1"},
           {"s3+http://[::1]/bucket", "s3:http://[::1]/bucket/a/web.1"},
           {"sftp://me@nas:2222/srv", "sftp://me@nas:2222//srv/a/web.1"}})
    EXPECT_EQ(repository_of(check_target_url(url).value(), "a/web.1"), repository);
}

TEST(target, merged_secrets_replace_only_what_is_given) {
  const std::string authority = "-----BEGIN CERTIFICATE-----\nAA\n-----END CERTIFICATE-----\n";
  const std::string stored =
      "RESTIC_PASSWORD='it's #1 $HOME'\nAWS_ACCESS_KEY_ID=a\n"
      "AWS_SECRET_ACCESS_KEY=old\nnas ssh-ed25519 AAAA\n" +
      authority;
  const auto merged = merge_secrets(stored, "AWS_SECRET_ACCESS_KEY=new\nAWS_ACCESS_KEY_ID=''");
  const auto now = parse_target("s3://host/bucket", merged.value()).value();
  EXPECT_EQ(now.passphrase, "it's #1 $HOME");
  EXPECT_EQ(now.access_key + " " + now.secret_key, "a new");
  EXPECT_EQ(now.authority, authority);
  EXPECT_EQ(now.known_hosts, "* ssh-ed25519 AAAA\n");
  EXPECT_THAT(merge_secrets(stored, "hush").error().message, Not(HasSubstr("hush")));
}

TEST(target, an_ambiguous_or_unsafe_url_is_rejected) {
  for (const auto* url : {"", "/", "backups", "rest:http://host/", "s3://host", "s3:///bucket",
                          "s3://host:0/b", "sftp://host/dir", "sftp://me@-oProxyCommand/dir",
                          "sftp://-me@host/dir", "sftp://me@ho'st/dir", "/a/../b", "/a//b", "/a b"})
    EXPECT_FALSE(check_target_url(url)) << url;
  EXPECT_TRUE(check_target_url("/" + std::string(target_url_max_bytes - 1, 'a')));
  EXPECT_FALSE(check_target_url("/" + std::string(target_url_max_bytes, 'a')));
}

TEST(target, accepts_secrets_in_the_formats_of_other_tools) {
  const auto t = parse_target("sftp://me@nas/srv",
                              "# nightly\r\nexport RESTIC_PASSWORD='two words'\r\n\n"
                              "-----BEGIN OPENSSH PRIVATE KEY-----\nabc\n"
                              "-----END OPENSSH PRIVATE KEY-----\n[10.0.0.9]:22 ssh-ed25519 AAAA")
                     .value();
  EXPECT_EQ(t.passphrase, "two words");
  EXPECT_EQ(t.ssh_key,
            "-----BEGIN OPENSSH PRIVATE KEY-----\nabc\n-----END OPENSSH PRIVATE KEY-----\n");
  EXPECT_EQ(t.known_hosts, "* ssh-ed25519 AAAA\n");
}

TEST(target, a_comment_or_the_next_line_never_becomes_part_of_the_passphrase) {
  EXPECT_EQ(parse_target("/t", "RESTIC_PASSWORD=a#b\r# old\r")->passphrase, "a#b");
  EXPECT_EQ(parse_target("/t", "RESTIC_PASSWORD='a #b'")->passphrase, "a #b");
  for (const auto* text : {"\r\nRESTIC_PASSWORD=a # old", "\nRESTIC_PASSWORD='a' # old"})
    EXPECT_EQ(parse_target("/t", text).error().message,
              "line 2 of the secrets has a # after its value");
}

TEST(target, reports_which_secret_is_missing_without_revealing_any) {
  const std::string pass = "RESTIC_PASSWORD=hush\n";
  const std::string key = "-----BEGIN PRIVATE KEY-----\nhush\n";
  for (const auto& [text, cause] : std::vector<std::pair<std::string, const char*>>{
           {error_of("/b", ""), "no passphrase"},
           {error_of("/b", "#\nhush\n"), "line 2 of the secrets"},
           {error_of("/b", pass + std::string(target_secrets_max_bytes, '\n')), "larger than 16K"},
           {error_of("s3://me:hush@host/b", pass), "has a password"},
           {error_of("s3://host/b", pass + "AWS_ACCESS_KEY_ID=hush"), "no keys for S3"},
           {error_of("s3://host/b", pass + "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=`hush"),
            "contains an unsupported character"},
           {error_of("sftp://me@nas/b", pass), "no private key"},
           {error_of("sftp://me@nas/b", pass + key), "no END line"},
           {error_of("sftp://me@nas:23/b", pass + key + "-----END PRIVATE KEY-----"),
            "ssh-keyscan -p 23 nas >> FILE"}}) {
    EXPECT_THAT(text, HasSubstr(cause));
    EXPECT_THAT(text, Not(HasSubstr("hush")));
  }
}

TEST(problem, is_the_root_cause_rather_than_restics_guess) {
  const std::string opens = "Fatal: unable to open config file: ";
  const std::string guess = "\nIs there a repository at the following location?\n/b\n";
  for (const auto& [text, cause] : std::vector<std::pair<std::string, problem>>{
           {opens + "stat /b/config: no such file or directory" + guess, problem::no_store},
           {opens + "stat /b/config: permission denied" + guess, problem::denied},
           {opens + "stat /b/config: input/output error" + guess, problem::other},
           {opens + "Stat: Get \"x\": dial tcp: connection refused" + guess, problem::unreachable},
           {"Load(<data/1>): connection lost\nFatal: repository contains errors\n",
            problem::unreachable},
           {"pack 12: does not exist\nFatal: repository contains errors\n", problem::damaged},
           {"write /tmp/restic-temp-pack-1: no space left on device", problem::other},
           {"", problem::other}})
    EXPECT_EQ(diagnose(text).cause, cause) << text;
  EXPECT_EQ(diagnose("in other words", 10).cause, problem::no_store);
  EXPECT_EQ(diagnose("in other words", 11).cause, problem::locked);
  EXPECT_EQ(diagnose("in other words", 12).cause, problem::wrong_passphrase);
}

TEST(problem, unknown_output_is_quoted_without_secrets_or_escape_sequences) {
  const auto target = parse_target("/b", "RESTIC_PASSWORD=hush").value();
  EXPECT_EQ(
      failure_of(diagnose("a\nFatal: \x1b[2Jhush is odd\nsee the manual\n"), target, "s").message,
      "restic failed on /b/s: [2J*** is odd");
  EXPECT_LT(failure_of(diagnose(std::string(9000, 'x')), target, "s").message.size(), 300U);
}

TEST(problem, blames_a_backup_only_for_damaged_or_missing_data) {
  const auto target = parse_target("/b", "RESTIC_PASSWORD=hush").value();
  const auto blames = [&](std::string_view text) {
    return blames_backup(failure_of(diagnose(text), target, "s"));
  };
  EXPECT_TRUE(blames("Fatal: ciphertext verification failed"));
  EXPECT_TRUE(blames("cannot dump file: path \"/disk.qcow2\" not found in snapshot"));
  EXPECT_TRUE(blames("cannot dump file: open /b/s/data/e4/e4e6: no such file or directory"));
  EXPECT_FALSE(blames("restic was killed by another process or for lack of memory"));
  EXPECT_FALSE(blames("Fatal: List: 503 Service Unavailable"));
  EXPECT_FALSE(blames("Fatal: stat /b/s/config: no such file or directory"));
  EXPECT_FALSE(blames("dial tcp 127.0.0.1:9: connect: connection refused"));
}

TEST(find_backup, returns_the_newest_good_backup_that_matches_the_time) {
  std::vector<pb::StoredBackup> all(3);
  for (std::size_t i = 0; i < all.size(); ++i) {
    all[i].set_taken_ms(static_cast<std::int64_t>(i + 1) * 3'600'000);
    all[i].set_good(i < 2);
  }
  EXPECT_EQ(find_backup(all, "").value().taken_ms(), 7'200'000);
  EXPECT_EQ(find_backup(all, "1970-01-01T01").value().taken_ms(), 3'600'000);
  EXPECT_EQ(find_backup(all, "1970-01-01 03:00:00Z").error().code, errc::not_found);
}

TEST(sort_oldest_first, orders_the_backups_of_a_cluster_by_their_runs) {
  constexpr std::int64_t hour_ms = 3'600'000;
  struct taken {
    std::int64_t hour;
    std::uint64_t run;
    std::uint64_t cluster = 1;
  };
  const auto sorted_hours = [](const std::vector<taken>& given) {
    std::vector<pb::StoredBackup> all;
    for (const auto& [hour, run, cluster] : given) {
      all.emplace_back().set_taken_ms(hour * hour_ms);
      all.back().set_run(run);
      all.back().mutable_store()->set_cluster(cluster);
    }
    sort_oldest_first(all, 100 * hour_ms);
    std::string out;
    for (const auto& one : all) out += std::to_string(one.taken_ms() / hour_ms) + " ";
    return out;
  };
  EXPECT_EQ(sorted_hours({{90, 1}, {9000, 2}, {95, 3}}), "90 9000 95 ") << "a clock was ahead";
  EXPECT_EQ(sorted_hours({{90, 1}, {1, 2}}), "90 1 ") << "a clock was behind";
  EXPECT_EQ(sorted_hours({{90, 7}, {95, 1, 2}}), "90 95 ")
      << "the runs of two clusters are unrelated";
  EXPECT_EQ(sorted_hours({{90, 7}, {95, 0}}), "90 95 ") << "an earlier release took the last one";
  EXPECT_EQ(sorted_hours({{9000, 0}, {95, 7}}), "9000 95 ");
}

TEST(target_secrets, shell_syntax_is_reported_and_stays_literal) {
  const auto with = [](const std::string& value) {
    return parse_target("/t", "# secrets\nexport RESTIC_PASSWORD=" + value).value();
  };
  for (const std::string value : {"$(cat /f)", "`cat /f`", "${PASSWORD}", "$PASSWORD", "x-${A}"}) {
    for (const auto& written : {value, '"' + value + '"'}) {
      EXPECT_EQ(with(written).passphrase, value);
      EXPECT_TRUE(with(written).is_meant_for_shell) << written;
      EXPECT_THAT(with(written).warning, testing::StartsWith("line 2 of the secrets")) << written;
    }
    EXPECT_EQ(with("'" + value + "'").warning, "") << value;
  }
  for (const char* doubtful : {"pa$word", "$ecret", "a\\ b", "secret;", "'secret';"}) {
    EXPECT_FALSE(with(doubtful).is_meant_for_shell) << doubtful;
    EXPECT_NE(with(doubtful).warning, "") << doubtful;
  }
  for (const char* plain : {"dollar$", "a`b", "a;b", "\"a;\"", "'a\\b'", "a\nRESTIC_PASSWORD=a"})
    EXPECT_EQ(with(plain).warning, "") << plain;
  EXPECT_EQ(with("a\nRESTIC_PASSWORD=b").passphrase, "b");
  EXPECT_THAT(with("a\nRESTIC_PASSWORD=b").warning, testing::HasSubstr("RESTIC_PASSWORD twice"));
}

TEST(path_of_vm, differs_between_clusters_and_between_vms_with_the_same_name) {
  EXPECT_THAT(path_of_vm(1, "acme", "web", 7), testing::MatchesRegex("acme/web\\.[0-9a-f]{8}"));
  EXPECT_NE(path_of_vm(1, "acme", "web", 7), path_of_vm(2, "acme", "web", 7));
  EXPECT_NE(path_of_vm(1, "acme", "web", 7), path_of_vm(1, "acme", "web", 8));
}

}  // namespace
}  // namespace blixard::backups
