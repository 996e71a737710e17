// Tests concurrent file operations, with io_uring and with threads.
#include "runtime/disks/files/io_queue.hpp"

#include <gtest/gtest.h>
#include <poll.h>
#include <sys/eventfd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>

#include "runtime/disks/files/direct_io.hpp"
#include "tests/unit/disks/remote_node.hpp"

namespace blixard::disks {
namespace {

class queued_io : public ::testing::TestWithParam<bool> {
 protected:
  using kind = io_queue::transfer::kind;
  using codes = std::map<std::uint32_t, int>;
  static constexpr std::uint32_t tags = 4 * io_queue::threads_max;

  direct_file open_file(std::uint64_t bytes) {
    const auto path = directory_.path() + "/data";
    std::ofstream{path}.close();
    std::filesystem::resize_file(path, bytes);
    return open_direct(path).value();
  }
  codes await_all() {
    codes all;
    for (std::vector<io_queue::result> some; queue_.in_flight() > 0;) {
      (void)queue_.flush();
      std::array<pollfd, 2> fds{{{wake_.get(), POLLIN, 0}, {queue_.fd(), POLLIN, 0}}};
      if (::poll(fds.data(), fds.size(), 60'000) == 0) break;
      eventfd_t count = 0;
      (void)::eventfd_read(wake_.get(), &count);
      queue_.take_results(some);
      for (const auto& one : some) all[one.tag] = one.code;
    }
    return all;
  }

  test::directory directory_;
  unique_fd wake_{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
  io_queue queue_{tags, wake_.get(), GetParam()};
};

TEST_P(queued_io, all_tags_can_be_in_flight_and_reads_return_what_was_written) {
  const auto file = open_file(tags * page_bytes);
  const aligned_buffer written{tags * page_bytes};
  const aligned_buffer read{tags * page_bytes};
  for (std::size_t i = 0; i < written.bytes().size(); ++i)
    written.bytes()[i] = static_cast<std::byte>(i % 251);
  std::ranges::fill(read.bytes(), std::byte{});
  codes succeeded;
  for (const auto what : {kind::write, kind::sync, kind::read}) {
    for (std::uint32_t tag = 0; tag < tags; ++tag) {
      const auto all = (what == kind::read ? read : written).bytes();
      queue_.submit(tag, {what, file.fd.get(), tag * page_bytes,
                          all.subspan(tag * page_bytes, what == kind::sync ? 0 : page_bytes)});
      succeeded[tag] = 0;
    }
    EXPECT_EQ(await_all(), succeeded);
  }
  EXPECT_TRUE(std::ranges::equal(read.bytes(), written.bytes()));
}

TEST_P(queued_io, a_short_read_and_a_failure_are_reported) {
  const auto file = open_file(page_bytes);
  const aligned_buffer into{2 * page_bytes};
  queue_.submit(1, {kind::read, file.fd.get(), 0, into.bytes()});
  queue_.submit(2, {kind::sync, -1});
  queue_.run(3, [] { return ENOSPC; });
  EXPECT_EQ(await_all(), (codes{{1, EIO}, {2, EBADF}, {3, ENOSPC}}));
}

TEST_P(queued_io, a_file_is_extended_to_a_whole_sector) {
  EXPECT_EQ(open_file(page_bytes + 100).bytes, page_bytes + 512);
}

INSTANTIATE_TEST_SUITE_P(with_and_without_io_uring, queued_io, ::testing::Bool());

}  // namespace
}  // namespace blixard::disks
