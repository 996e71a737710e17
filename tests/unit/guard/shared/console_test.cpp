// Tests console log files: rotation, reading and following them, and removing terminal control
// sequences.
#include "runtime/guard/shared/console.hpp"

#include <sys/resource.h>

#include <csignal>
#include <filesystem>

#include "tests/unit/guard/support.hpp"

namespace blixard::vm {
namespace {

using test::temp_dir;
using lines = std::vector<std::string>;

TEST(console, keeps_the_newest_output_within_the_size_limit) {
  const temp_dir dir;
  const console_limits small{100, 3};
  auto writer = console_writer::open(dir / "c", small);
  ASSERT_TRUE(writer);
  for (int i = 0; i < 1000; ++i) writer->append("line " + std::to_string(i) + "\n");
  std::uintmax_t total = 0;
  for (const auto& f : std::filesystem::directory_iterator{dir.path()}) {
    EXPECT_LE(f.file_size(), small.file_bytes);
    total += f.file_size();
  }
  EXPECT_LE(total, small.file_bytes * small.files);
  EXPECT_EQ(read_tail(dir / "c", 3, small), (lines{"line 997", "line 998", "line 999"}));
  EXPECT_EQ(writer->lost_bytes(), 0U);
}

TEST(console, a_write_larger_than_all_files_is_split_across_them) {
  const temp_dir dir;
  const console_limits small{10, 2};
  auto writer = console_writer::open(dir / "c", small);
  std::string text(95, 'a');
  text.append("\nend");
  writer->append(text);
  EXPECT_EQ(read_tail(dir / "c", 1, small), lines{"end"});
  EXPECT_EQ(std::filesystem::file_size(dir / "c.1"), 10U);
}

TEST(console, appends_to_the_file_of_an_earlier_guard) {
  const temp_dir dir;
  const console_limits small{1000, 2};
  console_writer::open(dir / "c", small)->append("one\ntw");
  auto second = console_writer::open(dir / "c", small);
  second->append("o\n");
  EXPECT_EQ(read_tail(dir / "c", 9, small), (lines{"one", "two"}));
}

TEST(console, the_tail_spans_files_and_returns_only_the_requested_lines) {
  const temp_dir dir;
  const console_limits small{40, 2};
  auto writer = console_writer::open(dir / "c", small);
  for (int i = 10; i < 25; ++i) writer->append(std::to_string(i) + "\n");
  EXPECT_EQ(read_tail(dir / "c", 4, small), (lines{"21", "22", "23", "24"}));
  EXPECT_EQ(read_tail(dir / "c", 100, small).size(), 15U);
  EXPECT_EQ(read_tail(dir / "c", 0, small), lines{});
  EXPECT_EQ(read_tail(dir / "none", 5, small), lines{});
  std::filesystem::rename(dir / "c", dir / "c.1");  // in the middle of a rotation
  EXPECT_EQ(read_tail(dir / "c", 1, small), lines{"24"});
}

TEST(console, the_tail_never_exceeds_the_reply_size_limit) {
  const temp_dir dir;
  auto writer = console_writer::open(dir / "c", {});
  std::string long_line(101, 'x');
  long_line.back() = '\n';
  for (const auto& line : {long_line, std::string("\n")}) {
    std::string bulk;
    while (bulk.size() < limits::console_max_bytes) bulk += line;
    for (int i = 0; i < 2; ++i) writer->append(bulk);
    const auto tail = read_tail(dir / "c", 10'000'000);
    EXPECT_GT(tail.size(), 10'000U);
    std::size_t bytes = 0;
    for (const auto& l : tail) bytes += l.size() + 32;  // each line has an overhead of 32 bytes
    EXPECT_LE(bytes, limits::list_max_bytes);
  }
}

TEST(console, bytes_keep_their_offsets_when_files_are_rotated_and_guards_change) {
  const temp_dir dir;
  const console_limits small{10, 2, true};
  const std::string path = dir / "c";
  console_writer::open(path, small)->append("0123456789abcd");
  EXPECT_EQ(read_bytes(path, 8, 4, small).data, "89ab");
  auto next = console_writer::open(path, small);
  next->append("efghijklmnopqrstuvwxyz");  // 36 bytes in total
  const auto kept = read_bytes(path, 0, 100, small);
  EXPECT_EQ(kept.offset, 20u);  // earlier bytes were rotated away
  EXPECT_EQ(kept.data, "klmnopqrstuvwxyz");
  EXPECT_EQ(read_bytes(path, 35, 100, small).data, "z");
  EXPECT_EQ(read_bytes(path, 1000, 100, small).offset, 36u);
  EXPECT_EQ(read_last_bytes(path, 3, small).offset, 33u);
  EXPECT_EQ(read_last_bytes(path, 100, small).offset, 20u);
}

TEST(console, notes_are_written_on_separate_lines) {
  const temp_dir dir;
  auto writer = console_writer::open(dir / "c", {});
  writer->append("unfinished");
  writer->note("end: x");
  EXPECT_EQ(read_tail(dir / "c", 9), (lines{"unfinished", "[blixard] end: x"}));
}

TEST(console, a_full_disk_loses_output_and_nothing_else) {
  auto writer = console_writer::open("/dev/full", {1000, 1});
  ASSERT_TRUE(writer);
  writer->append("abc");
  EXPECT_EQ(writer->lost_bytes(), 3U);
}

TEST(console, output_lost_to_a_full_disk_is_reported_once_there_is_space) {
  const temp_dir dir;
  auto writer = console_writer::open(dir / "c", {});
  rlimit before{};
  ::getrlimit(RLIMIT_FSIZE, &before);
  ::signal(SIGXFSZ, SIG_IGN);
  const rlimit small{4, before.rlim_max};
  ::setrlimit(RLIMIT_FSIZE, &small);
  writer->append("kept");
  writer->append("lost");
  writer->append("lost, too");
  ::setrlimit(RLIMIT_FSIZE, &before);
  ::signal(SIGXFSZ, SIG_DFL);
  writer->append("on\n");
  writer->append("and on\n");
  EXPECT_EQ(read_tail(dir / "c", 9),
            (lines{"kept", "[blixard] 13 bytes are missing here: File too large", "on", "and on"}));
}

/// Reads new lines repeatedly, as `vm logs --follow` does.
class follower {
 public:
  explicit follower(std::string path, console_limits limits = {})
      : path_(std::move(path)), limits_(limits), next_(read_last(path_, 0, limits_).next) {}
  console_batch read_next() {
    auto part = read_since(path_, next_, limits_);
    next_ = part.next;
    return part;
  }

 private:
  std::string path_;
  console_limits limits_;
  std::string next_;
};

TEST(console_since, returns_the_last_lines_first_and_then_each_new_line_once) {
  const temp_dir dir;
  auto writer = console_writer::open(dir / "c", {});
  writer->append("a\na\na\n");
  const auto first = read_last(dir / "c", 2);
  EXPECT_EQ(first.lines, (lines{"a", "a"}));
  EXPECT_FALSE(first.partial || first.skipped);
  EXPECT_EQ(read_since(dir / "c", first.next).lines, lines{});
  writer->append("a\na\n\n");
  const auto second = read_since(dir / "c", first.next);
  EXPECT_EQ(second.lines, (lines{"a", "a", ""})) << "identical lines are not merged";
  EXPECT_EQ(read_since(dir / "c", second.next).lines, lines{});
  EXPECT_EQ(read_since(dir / "c", first.next).lines.size(), 3U) << "a read can be repeated";
}

TEST(console_since, a_console_that_does_not_exist_yet_is_followed_from_its_first_line) {
  const temp_dir dir;
  follower f{dir / "c"};
  EXPECT_EQ(f.read_next().lines, lines{});
  console_writer::open(dir / "c", {})->append("one\n");
  const auto part = f.read_next();
  EXPECT_EQ(part.lines, lines{"one"});
  EXPECT_FALSE(part.skipped);
}

TEST(console_since, returns_every_line_once_across_any_number_of_rotations) {
  const temp_dir dir;
  const console_limits small{1000, 2};
  auto writer = console_writer::open(dir / "c", small);
  follower f{dir / "c", small};
  lines seen;
  lines written;
  for (int i = 0; i < 3000; ++i) {
    written.push_back("line " + std::to_string(i));
    writer->append(written.back() + "\n");
    if (i % 90 != 0 && i != 2999) continue;  // 90 lines fit in one file
    auto part = f.read_next();
    EXPECT_FALSE(part.skipped || part.partial) << i;
    std::ranges::move(part.lines, std::back_inserter(seen));
  }
  EXPECT_EQ(seen, written);
}

TEST(console_since, lines_that_were_rotated_away_are_reported_as_skipped) {
  const temp_dir dir;
  const console_limits small{1000, 2};
  auto writer = console_writer::open(dir / "c", small);
  follower f{dir / "c", small};
  // A new file that reuses an inode must not be mistaken for the old file.
  for (const int line_count : {50, 400, 600, 800}) {
    writer->append("seen\n");
    while (!f.read_next().lines.empty()) continue;
    for (int i = 0; i < line_count; ++i) writer->append("line " + std::to_string(i) + "\n");
    const auto part = f.read_next();
    EXPECT_EQ(part.skipped, line_count > 50) << line_count;
    EXPECT_EQ(part.lines.back(), "line " + std::to_string(line_count - 1));
    EXPECT_EQ(part.lines.front().rfind("line ", 0), 0U)
        << "the first line must be complete: " << part.lines.front();
    EXPECT_FALSE(f.read_next().skipped);
  }
}

TEST(console_since, an_unknown_position_continues_from_the_vms_last_start) {
  const temp_dir dir;
  auto writer = console_writer::open(dir / "c", {});
  writer->append("old\n");
  writer->note("start of web (process)");
  writer->append("new\n");
  for (const char* foreign : {"123.5.0", "not a place", "", "18446744073709551616.0.0", "7"}) {
    const auto part = read_since(dir / "c", foreign);
    EXPECT_TRUE(part.skipped) << foreign;
    EXPECT_EQ(part.lines, (lines{"[blixard] start of web (process)", "new"})) << foreign;
  }
}

TEST(console_since, an_unfinished_line_is_returned_once_it_stops_growing_and_is_continued_later) {
  const temp_dir dir;
  auto writer = console_writer::open(dir / "c", {});
  follower f{dir / "c"};
  writer->append("up\nlog");
  EXPECT_EQ(f.read_next().lines, lines{"up"});
  writer->append("in: ");
  EXPECT_EQ(f.read_next().lines, lines{}) << "the line is still being written";
  const auto prompt = f.read_next();
  EXPECT_TRUE(prompt.partial);
  EXPECT_EQ(prompt.lines, lines{"login: "});
  EXPECT_FALSE(f.read_next().partial) << "the unfinished line is returned only once";
  writer->append("root\nhello\n");
  const auto rest = f.read_next();
  EXPECT_EQ(rest.lines, (lines{"root", "hello"}));
  EXPECT_FALSE(rest.partial);
  writer->append("# ");
  EXPECT_TRUE(read_last(dir / "c", 1).partial) << "a single read returns the prompt immediately";
}

TEST(console_since, output_over_the_reply_size_limit_is_returned_in_several_replies) {
  const temp_dir dir;
  auto writer = console_writer::open(dir / "c", {});
  follower f{dir / "c"};
  std::string bulk;
  const std::size_t count = limits::console_max_bytes / 2;
  for (std::size_t i = 0; i < count; ++i) bulk += "x\n";
  writer->append(bulk);
  std::size_t got = 0;
  int answers = 0;
  for (auto part = f.read_next(); !part.lines.empty(); part = f.read_next(), ++answers) {
    EXPECT_LE(part.lines.size() * 33, limits::list_max_bytes);
    EXPECT_FALSE(part.skipped || part.partial);
    got += part.lines.size();
  }
  EXPECT_EQ(got, count);
  EXPECT_GT(answers, 1);
  writer->append(std::string(limits::console_max_bytes + 10, 'y'));
  EXPECT_TRUE(f.read_next().partial) << "an endless line does not block the output";
}

TEST(console, terminal_control_sequences_are_removed) {
  const std::vector<std::pair<std::string, std::string>> rows{
      {"plain", "plain"},
      {"cr\r", "cr"},
      {"tab\there", "tab here"},
      {"\x1b[31mred\x1b[0m", "red"},
      {"\x1b]0;title\x07 text", " text"},
      {"\x1b]0;title\x1b\\text", "text"},
      {"\x1b[6n", ""},
      {"\x1b", ""},
      {"\x1b[12;", ""},
      {"\x1b(Bx", "Bx"},
      {"bell\a\b", "bell"},
      {"gr\xc3\xbc\xc3\x9f", "gr\xc3\xbc\xc3\x9f"},
      {"bad \xff\xc3", "bad ??"},
      {"c1 \xc2\x9b"
       "31m",
       "c1 ??31m"},
      {"overlong \xc0\xaf \xe0\x80\xaf", "overlong ?? ???"},
      {"\xf0\x9f\x98\x80", "\xf0\x9f\x98\x80"},
      {std::string(10'000, 'x'), std::string(4096, 'x')},
  };
  for (const auto& [raw, expected] : rows) EXPECT_EQ(clean_line(raw), expected);
}

}  // namespace
}  // namespace blixard::vm
