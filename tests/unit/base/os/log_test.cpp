#include "runtime/base/os/log.hpp"

#include <gmock/gmock.h>
#include <unistd.h>

#include <array>
#include <string>

namespace blixard {
namespace {

TEST(logger, names_its_subject_and_leaves_out_further_lines) {
  std::string got;
  const logger log{[&](log_level, const std::string& line) { got = line; }};
  log.about("vm web").warn("it has failed\nthe guest's last output");
  EXPECT_EQ(got, "vm web: it has failed");
}

/// Logs three times as much as the queue holds to a pipe that nobody reads, and then reads it.
[[noreturn]] void log_to_a_stuck_pipe() {
  std::array<int, 2> pipe{};
  if (::pipe(pipe.data()) != 0 || ::dup2(pipe[1], STDERR_FILENO) < 0) ::_exit(1);
  set_log_level(log_level::info);
  allow_log_thread();
  for (unsigned i = 0; i < 2 * log_repeats_per_minute_max; ++i) write_log(log_level::info, "again");
  if (recent_log_lines().size() >= 2 * log_repeats_per_minute_max &&
      recent_log_lines().back().find("omitted") == std::string::npos)
    ::_exit(2);
  for (std::size_t i = 0; i < 3 * log_queue_max_bytes / 1000; ++i)
    write_log(log_level::info, std::to_string(i) + std::string(1000, '.'));
  if (recent_log_lines().size() != log_recent_lines_max) ::_exit(3);
  std::array<char, 65536> block{};
  for (std::string text; text.find("lines were dropped") == std::string::npos;)
    text.append(block.data(),
                static_cast<std::size_t>(::read(pipe[0], block.data(), block.size())));
  ::_exit(0);
}

TEST(log, never_blocks_and_limits_its_queue_and_repeats) {
  EXPECT_EXIT(log_to_a_stuck_pipe(), ::testing::ExitedWithCode(0), "");
}

}  // namespace
}  // namespace blixard
