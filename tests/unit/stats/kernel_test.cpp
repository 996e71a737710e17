// Claims about what is read of the kernel's counters.
#include "runtime/stats/kernel.hpp"

#include <gmock/gmock.h>

#include "runtime/base/os/process.hpp"
#include "tests/unit/stats/fake_proc.hpp"

namespace blixard::stats {
namespace {

using ::testing::Each;
using ::testing::IsNan;

struct counters : ::testing::Test {
  test::made_up_proc proc;
  [[nodiscard]] values read(const source& vm) const { return kernel{proc.path()}.read(vm); }
};

TEST_F(counters, of_qemu_are_those_of_its_process_and_its_taps_seen_from_the_guest) {
  proc.process(10, {.cpu_seconds = 8, .mebibytes = 3, .read_bytes = 50, .written_bytes = 60});
  proc.links("self", 100, 2000);
  proc.links("44", 300, 4000);
  source vm{.pid = 10, .pid_start = 77, .links = {"bxt1", "bxt2"}};
  EXPECT_THAT(read(vm),
              ::testing::ElementsAre(8, 3 << 20, IsNan(), IsNan(), IsNan(), 50, 60, 2002, 101));
  vm.network_space = "/proc/44/ns/net";
  EXPECT_EQ(read(vm)[pb::Figure::NETWORK_IN], 4002);
  vm.links.emplace_back("bxt3");
  EXPECT_THAT(read(vm)[pb::Figure::NETWORK_IN], IsNan()) << "a part is not the whole";
}

TEST_F(counters, of_a_process_include_all_that_it_has_started_whoever_is_their_parent_by_now) {
  for (const int pid : {5, 11, 12, 13, 99}) proc.process(pid, {.cpu_seconds = 4, .mebibytes = 1});
  proc.process(10, {.cpu_seconds = 8, .mebibytes = 2, .threads = 2});
  proc.put("5/task/5/children", "13 10 ");
  proc.put("10/task/10/children", "666 ");  // it has just ended
  proc.put("10/task/20/children", "11 ");
  proc.put("11/task/11/children", "12 ");
  const auto got = read({.pid = 10, .pid_start = 77, .ancestor = 5});
  EXPECT_EQ(got[pb::Figure::CPU], 20);
  EXPECT_EQ(got[pb::Figure::HOST_MEMORY], 5 << 20);
}

TEST_F(counters, are_not_known_of_a_process_that_is_gone_or_another_one_or_has_too_many_threads) {
  const source vm{.pid = 10, .pid_start = 77};
  EXPECT_THAT(read(vm), Each(IsNan()));
  proc.process(10, {.start = 78});
  EXPECT_THAT(read(vm), Each(IsNan()));
  proc.put("10/stat", "10 (cut) S 1 2");
  EXPECT_THAT(read(vm), Each(IsNan()));
  proc.process(10, {.threads = kernel::threads_max + 1});
  EXPECT_THAT(read(vm), Each(IsNan()));
  proc.process(10, {.threads = kernel::threads_max});
  proc.put("10/io", "");
  EXPECT_EQ(read(vm)[pb::Figure::CPU], 0);
  EXPECT_THAT(read(vm)[pb::Figure::DISK_READ], IsNan());
}

TEST_F(counters, of_a_disk_are_what_is_written_of_it_and_not_its_size) {
  proc.put("disk", std::string(1 << 20, 'x'));
  const auto disk = proc.path() + "/disk";
  std::filesystem::resize_file(disk, 1 << 30);
  EXPECT_LT(read({.disks = {disk}})[pb::Figure::DISK_STORED], 2 << 20);
  EXPECT_THAT(read({.disks = {disk, disk + ".gone"}})[pb::Figure::DISK_STORED], IsNan());
}

TEST_F(counters, of_the_host_leave_out_idle_time_and_memory_that_could_be_freed) {
  const auto second = std::to_string(::sysconf(_SC_CLK_TCK)) + " ";
  proc.put("stat", "cpu  " + second + second + second + "9000 8000 " + second + second + "7000\n");
  proc.put("meminfo", "MemTotal:   1000 kB\nMemFree:  100 kB\nMemAvailable:    700 kB\n");
  const auto got = kernel{proc.path()}.read_host(proc.path());
  EXPECT_EQ(got.used[pb::Figure::CPU], 5);
  EXPECT_EQ(got.used[pb::Figure::HOST_MEMORY], 300 * 1024);
  EXPECT_EQ(got.memory_bytes, 1000U * 1024);
  EXPECT_LE(got.used[pb::Figure::DISK_STORED], static_cast<double>(got.disk_bytes));
}

TEST(real_counters, show_the_memory_that_this_process_touches) {
  const source self{.pid = static_cast<std::uint64_t>(::getpid()),
                    .pid_start = process_start_time(::getpid()).value_or(0)};
  const auto before = kernel{}.read(self)[pb::Figure::HOST_MEMORY];
  const std::string large(64 << 20, 'x');
  EXPECT_GT(kernel{}.read(self)[pb::Figure::HOST_MEMORY], before + (60 << 20)) << large.back();
}

}  // namespace
}  // namespace blixard::stats
