// Tests reading VM and host counters from /proc.
#include "runtime/stats/kernel.hpp"

#include <gmock/gmock.h>

#include "runtime/base/os/process.hpp"
#include "tests/unit/stats/fake_proc.hpp"

namespace blixard::stats {
namespace {

using ::testing::Each;
using ::testing::IsNan;

struct counters : ::testing::Test {
  test::fake_proc proc;
  [[nodiscard]] values read(const source& vm) const { return kernel{proc.path()}.read(vm); }
};

TEST_F(counters, qemu_counters_come_from_its_process_and_taps_in_the_guests_direction) {
  proc.process(10, {.cpu_seconds = 8, .mebibytes = 3, .read_bytes = 50, .written_bytes = 60});
  proc.links("self", 100, 2000);
  proc.links("44", 300, 4000);
  source vm{.pid = 10, .pid_start = 77, .links = {"bxt1", "bxt2"}};
  EXPECT_THAT(read(vm),
              ::testing::ElementsAre(8, 3 << 20, IsNan(), IsNan(), IsNan(), 50, 60, 2002, 101));
  vm.network_space = "/proc/44/ns/net";
  EXPECT_EQ(read(vm)[pb::Figure::NETWORK_IN], 4002);
  vm.links.emplace_back("bxt3");
  EXPECT_THAT(read(vm)[pb::Figure::NETWORK_IN], IsNan())
      << "the total is unknown if one tap is missing";
}

TEST_F(counters, a_process_vm_includes_all_descendants_even_if_reparented) {
  for (const int pid : {5, 11, 12, 13, 99}) proc.process(pid, {.cpu_seconds = 4, .mebibytes = 1});
  proc.process(10, {.cpu_seconds = 8, .mebibytes = 2, .threads = 2});
  proc.put("5/task/5/children", "13 10 ");
  proc.put("10/task/10/children", "666 ");  // a child that has just exited
  proc.put("10/task/20/children", "11 ");
  proc.put("11/task/11/children", "12 ");
  const auto got = read({.pid = 10, .pid_start = 77, .ancestor = 5});
  EXPECT_EQ(got[pb::Figure::CPU], 20);
  EXPECT_EQ(got[pb::Figure::HOST_MEMORY], 5 << 20);
}

TEST_F(counters, are_unknown_if_the_process_is_missing_replaced_or_has_too_many_threads) {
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

TEST_F(counters, disk_usage_is_allocated_space_not_file_size) {
  proc.put("disk", std::string(1 << 20, 'x'));
  const auto disk = proc.path() + "/disk";
  std::filesystem::resize_file(disk, 1 << 30);
  EXPECT_LT(read({.disks = {disk}})[pb::Figure::DISK_STORED], 2 << 20);
  EXPECT_THAT(read({.disks = {disk, disk + ".gone"}})[pb::Figure::DISK_STORED], IsNan());
}

TEST_F(counters, host_usage_excludes_idle_time_and_reclaimable_memory) {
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
