// The fixture for backup runs, in which a shell script replaces restic.
#pragma once

#include <gtest/gtest.h>
#include <sys/stat.h>

#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <string>
#include <thread>

#include "runtime/backups/targets/first_contact.hpp"
#include "runtime/backups/targets/run.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/backup_target.hpp"
#include "tests/unit/base/temporary_directory.hpp"

namespace blixard::backups {

template <class F>
bool eventually(F holds) {
  using namespace std::chrono_literals;
  const auto until = std::chrono::steady_clock::now() + 60s;
  while (!holds() && std::chrono::steady_clock::now() < until) std::this_thread::sleep_for(5ms);
  return holds();
}

class runs : public testing::Test {
 protected:
  runs() {
    // NOLINTBEGIN(concurrency-mt-unsafe): there is no other thread yet
    path_ = ::getenv("PATH");
    ::setenv("PATH", (directory.path() + ":" + path_).c_str(), 1);
    // NOLINTEND(concurrency-mt-unsafe)
    work.run.set_id(5);
    work.run.set_policy("nightly");
    work.run.set_date(20261226);
    work.run.set_attempt(1);
    work.run.set_is_owed(true);
    work.run.set_url("/b");
    work.run.mutable_keep()->set_days(2);
    work.target.set_url("/b");
    work.target.set_secrets("RESTIC_PASSWORD=hush");
    work.save_state = [](const std::string& path, const auto&) {
      return write_file(path, "state", false);
    };
    here.data_dir = directory.path();
    here.look_up = [](const auto&...) { return pb::Answer{}; };
    restic("");
  }
  ~runs() override { ::setenv("PATH", path_.c_str(), 1); }  // NOLINT(concurrency-mt-unsafe)

  /// Installs the fake restic. `cases` are shell `case` branches that match "REPOSITORY ARGUMENTS".
  /// They take precedence over the default branches, which simulate a healthy repository.
  void restic(const std::string& cases) const {
    const auto script = "#!/bin/sh\ncd " + directory.path() + R"(
cache=${1#--cache-dir=}; store=${3##*/}; store=${store#0000000000000000}; shift 5
fail() { echo "Fatal: $1" >&2; exit ${2:-1}; }
hang() { echo $$ >>pids; exec sleep 600; }
echo "$store $*" >>calls
[ -e tagged ] && cat tagged && exec rm tagged  # the call after `tag` or `forget` lists the snapshots
case "$store $*" in
)" + cases + R"(
"-"?" snapshots"*) fail "config: no such file or directory" ;;
*" snapshots"*) cat listed 2>/dev/null || echo '[]' ;;
*" backup"*) echo '{"message_type":"summary","data_added":3,"snapshot_id":"ee"}' ;;
*" forget"*) echo '[]' >tagged ;;
*" tag"*) echo '[{"id":"ff","original":"'$4'00","tags":["good"]}]' >tagged ;;
esac
)";
    ASSERT_TRUE(write_file(directory / "restic", script, false));
    ::chmod((directory / "restic").c_str(), 0700);
    std::filesystem::remove(directory / "calls");
  }

  void has_old_backups() const {
    const auto one = [](const char* id, const std::string& tags) {
      return std::string{R"({"id":")"} + id + R"(","tags":[)" + tags + "]}";
    };
    const std::string own = R"("good","policy=nightly",)";
    ASSERT_TRUE(write_file(directory / "listed",
                           "[" + one("a1", own + R"("taken=1","date=20261224")") + "," +
                               one("a2", own + R"("taken=2","date=20261225")") + "," +
                               one("b1", R"("policy=nightly","taken=3","date=20261225")") + "," +
                               one("c1", R"("good","policy=other","taken=4","date=20200101")") +
                               "," + one("d1", R"("by hand")") + "]",
                           false));
  }

  [[nodiscard]] pb::RunEnd run() const {
    return execute_run(
        work, here, [](auto...) { return true; }, [] { return true; });
  }
  [[nodiscard]] std::string calls() const { return read_file(directory / "calls").value_or(""); }
  [[nodiscard]] std::string pids() const { return read_file(directory / "pids").value_or(""); }
  [[nodiscard]] bool hangs() const {
    return pids().ends_with('\n') && process_start_time(std::stoi(pids())).has_value();
  }
  [[nodiscard]] backup_target target() const {
    return parse_target("/b", work.target.secrets()).value();
  }

  test::temporary_directory directory;
  assignment work;
  run_environment here;

 private:
  std::string path_;
};

}  // namespace blixard::backups
