// Tests what QEMU gets while the target has not delivered a piece yet.
#include "runtime/backups/restore/disk_server.hpp"

#include <gtest/gtest.h>
#include <sys/stat.h>

#include <atomic>
#include <cerrno>
#include <cstdlib>
#include <optional>
#include <string>
#include <thread>

#include "runtime/backups/layers/layer.hpp"
#include "runtime/base/os/system.hpp"
#include "tests/unit/base/temporary_directory.hpp"
#include "tests/unit/disks/guest.hpp"

namespace blixard::backups {
namespace {

/// The first piece is a hole, and restic hangs when it is asked for the second.
class silent_target : public testing::Test {
 protected:
  static constexpr std::uint32_t read_bytes = 512;

  void SetUp() override {
    ASSERT_TRUE(write_file(directory_ / "restic", "#!/bin/sh\nexec sleep 600\n", false));
    ::chmod((directory_ / "restic").c_str(), 0700);
    // NOLINTBEGIN(concurrency-mt-unsafe): there is no other thread yet
    path_ = ::getenv("PATH");
    ::setenv("PATH", (directory_.path() + ":" + path_).c_str(), 1);
    // NOLINTEND(concurrency-mt-unsafe)
    auto sockets = disks::make_nbd_pair().value();
    server_ = std::thread{
        [this, socket = std::move(sockets.first)]() mutable { serve(std::move(socket)); }};
    qemu.emplace(std::move(sockets.second));
  }
  void TearDown() override {
    is_serving_ = false;
    if (server_.joinable()) server_.join();
    ::setenv("PATH", path_.c_str(), 1);  // NOLINT(concurrency-mt-unsafe)
  }

  int read(std::uint64_t offset) {
    std::string ignored;
    return qemu->read(offset, read_bytes, ignored);
  }

  std::optional<disks::test::nbd_client> qemu;
  std::atomic<bool> should_defer{false};

 private:
  void serve(unique_fd socket) {
    const auto should_continue = [this] { return is_serving_.load(); };
    const store from{parse_target("/b", "RESTIC_PASSWORD=hush").value(),
                     "default/web.1",
                     {.should_continue = should_continue}};
    pb::BackupIndex::Disk layers;
    layers.add_pieces()->set_number(1);
    disk_server server{{from, {}, "", 2 * piece_bytes},
                       layers,
                       {.directory = directory_.path(),
                        .should_continue = should_continue,
                        .on_read_error = [](const failure&) {},
                        .should_defer = [this](bool) { return should_defer.load(); }}};
    ASSERT_TRUE(server.open());
    EXPECT_TRUE(server.serve(std::move(socket)));
  }

  test::temporary_directory directory_;
  std::string path_;
  std::atomic<bool> is_serving_{true};
  std::thread server_;
};

TEST_F(silent_target, other_reads_pass_the_waiting_ones_until_those_reach_their_limit) {
  for (std::size_t i = 1; i < disk_server::waiting_reads_max; ++i)
    qemu->begin_read(piece_bytes, read_bytes);
  EXPECT_EQ(read(0), 0);
  qemu->begin_read(piece_bytes, read_bytes);
  EXPECT_EQ(read(piece_bytes), EIO);
}

TEST_F(silent_target, a_deferred_read_gets_the_error_that_qemu_repeats) {
  should_defer = true;
  EXPECT_EQ(read(piece_bytes), ENOSPC);
  EXPECT_EQ(read(0), 0);
}

}  // namespace
}  // namespace blixard::backups
