// Tests the protocol of the temporary VM, above all with answers that a hostile one could give.
#include "runtime/backups/archive/browsing.hpp"

#include <gmock/gmock.h>

#include <string>

#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/utf8.hpp"

namespace blixard::archive {
namespace {

pb::BackupRead read_of(const std::string& path, std::uint32_t names = 0) {
  pb::BackupRead out;
  out.set_path(path);
  out.set_names(names);
  return out;
}

browse_channel downloading(bool reports_gaps = true, bool only_checks = false) {
  auto request = read_of("v/a b");
  request.set_reports_gaps(reports_gaps);
  request.set_only_checks(only_checks);
  browse_channel out;
  EXPECT_TRUE(out.receive("end 0\n") && out.is_idle() && out.begin(request));
  EXPECT_EQ(out.take_output(), "get 0 1 \\x76\\x2f\\x61\\x20\\x62\n");
  return out;
}

TEST(browsing, every_name_is_shown_as_text_that_selects_it_again) {
  EXPECT_EQ(escaped_name("Büro \\ \x1b[2J\n\xff"), "Büro \\x5c \\x1b[2J\\x0a\\xff");
  for (int byte = 1; byte < 256; ++byte) {
    const auto name = std::string{"a\\x41"} + static_cast<char>(byte) + "\x9b";
    EXPECT_TRUE(is_utf8(escaped_name(name)));
    EXPECT_EQ(path_in_backup(escaped_name(name)).value(), name);
  }
}

TEST(browsing, a_path_stays_within_its_volume) {
  EXPECT_EQ(path_in_backup("/v//etc/./").value(), "v/etc");
  EXPECT_TRUE(path_in_backup(std::string(4000, 'a')));
  EXPECT_FALSE(path_in_backup(std::string(4001, 'a')));
  for (const char* bad :
       {"..", "v/../w", "v\\x2f\\x2e\\x2e", "v/a\\x00", "v\\Users", "v\\x4", "v\\"})
    EXPECT_FALSE(path_in_backup(bad)) << bad;
}

TEST(browsing, a_listing_has_one_page_of_real_names) {
  pb::BackupFiles out;
  const std::string three = "5/a\nb/81a4/7/\n0/d/41ed/99999999999999999/\n1/l/a1ff/1/\n";
  ASSERT_TRUE(parse_listing(three, read_of("v", 2), out));
  EXPECT_EQ(out.ShortDebugString(),
            R"(files { name: "a\\x0ab" type: "file" bytes: 5 modified_ms: 7000 } )"
            R"(files { name: "d" type: "directory" } next: "2")");
  for (const auto* bad : {three.c_str(), "1/../41ed/1/\n", "1//41ed/1/\n", "1/a/b/41ed/1/\n"})
    EXPECT_FALSE(parse_listing(bad, read_of("v", 1), out)) << bad;
}

TEST(browsing, an_answer_arrives_in_any_parts_and_a_read_can_be_repeated) {
  auto channel = downloading();
  for (const char c : std::string{"data 3\na\nbdata 1\nc"}) ASSERT_TRUE(channel.receive({&c, 1}));
  EXPECT_EQ(channel.take_output(), "more\n");
  EXPECT_EQ(channel.read(0)->data(), "a\nbc");
  EXPECT_FALSE(channel.read(0)->is_last());
  ASSERT_TRUE(channel.receive("end 0 \n"));
  EXPECT_FALSE(channel.is_idle());
  EXPECT_TRUE(channel.read(3)->is_last() && channel.is_idle());
  EXPECT_EQ(channel.read(3)->data(), "c");
  EXPECT_FALSE(channel.read(2));
}

TEST(browsing, a_late_failure_fails_the_download_with_harmless_text) {
  auto channel = downloading();
  ASSERT_TRUE(channel.receive("data 1\naend 1 bad\x1b\n"));
  EXPECT_EQ(channel.read(0).error().message, "bad\\x1b");
}

std::string gap_line(const char* kind, const std::string& text) {
  return kind + (" " + hex_encode(text)) + "\n";
}

TEST(browsing, an_incomplete_archive_is_delivered_with_a_limited_list_of_its_gaps) {
  auto channel = downloading();
  for (int i = 0; i <= browse_channel::gaps_listed_max; ++i)
    ASSERT_TRUE(channel.receive(gap_line("unreadable", "a\n") + gap_line("note", "b")));
  ASSERT_TRUE(channel.receive("data 1\nx" + gap_line("unlisted", "9") + "end 0 \n"));
  const auto last = channel.read(0).value();
  EXPECT_EQ(last.data(), "x");
  EXPECT_EQ(last.gaps().unreadable_size(), browse_channel::gaps_listed_max);
  EXPECT_EQ(last.gaps().notes_size(), browse_channel::gaps_listed_max);
  EXPECT_EQ(unreadable_summary(last.gaps()), R"(a\x0a; a\x0a; a\x0a; and 107 more)");
}

TEST(browsing, a_client_that_would_ignore_the_gaps_gets_an_error) {
  auto channel = downloading(false);
  ASSERT_TRUE(channel.receive("data 1\nx" + gap_line("unreadable", "a: lost") + "end 0 \n"));
  EXPECT_EQ(channel.read(0).error().message, "cannot read a: lost");
}

TEST(browsing, a_check_gets_the_gaps_without_the_data) {
  auto channel = downloading(true, true);
  ASSERT_TRUE(channel.receive("data 1\nx" + gap_line("note", "a") + "end 0 \n"));
  EXPECT_EQ(channel.read(0)->ShortDebugString(), R"(is_last: true gaps { notes: "a" })");
}

TEST(browsing, damage_in_the_backup_is_reported_whatever_the_vm_makes_of_it) {
  const auto after_damage = [](const char* answer) {
    auto channel = downloading();
    for (int i = 0; i < 2; ++i) channel.report_damage(make_error(errc::invalid_state, "lost"));
    EXPECT_TRUE(channel.receive(answer));
    return channel.read(0);
  };
  EXPECT_EQ(unreadable_summary(after_damage("data 1\nxend 0 \n")->gaps()),
            "a part of the backup: lost");
  EXPECT_EQ(after_damage("end 44 no such file\n").error().message, "lost");
}

TEST(browsing, an_endless_answer_takes_bounded_memory_and_can_be_abandoned) {
  auto channel = downloading();
  const std::string part(browse_channel::buffered_max_bytes, 'x');
  ASSERT_TRUE(channel.receive("data " + std::to_string(2 * part.size()) + "\n" + part));
  EXPECT_FALSE(channel.wants_input());
  EXPECT_EQ(channel.read(0)->data().size(), browse_channel::piece_max_bytes);
  channel.abandon(make_error(errc::cancelled, "cancelled"));
  ASSERT_TRUE(channel.receive(part + "data 1\nx"));
  EXPECT_TRUE(channel.wants_input() && !channel.is_idle());
  EXPECT_EQ(channel.take_output(), "stop\n");
  EXPECT_TRUE(channel.receive("end 141 \n") && channel.is_idle());
}

TEST(browsing, anything_else_breaks_the_protocol) {
  for (const auto& bad : std::vector<std::string>{"hello\n", "data 0\n", "data -1\n",
                                                  "end 0\nend 0\n", std::string(2049, 'x')})
    EXPECT_FALSE(downloading().receive(bad)) << bad;
}

}  // namespace
}  // namespace blixard::archive
