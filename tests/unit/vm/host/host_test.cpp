// Tests how a node detects its host's properties and calculates the capacity that it offers.
#include "runtime/vm/host/host.hpp"

#include "messages/limits.hpp"
#include "tests/unit/guard/fake_host.hpp"

namespace blixard::vm {
namespace {

using test::fake_host;

constexpr std::uint64_t GiB = 1U << 30U;

TEST(clock, detects_the_clock_source_of_a_virtual_machine) {
  const fake_host h;
  EXPECT_EQ(virtual_clock_source(h.root.path()), "");
  const std::string file = "/sys/devices/system/clocksource/clocksource0/available_clocksource";
  h.write(file, "tsc hpet acpi_pm \n");
  EXPECT_EQ(virtual_clock_source(h.root.path()), "");
  h.write(file, "tsc kvm-clock acpi_pm \n");
  EXPECT_EQ(virtual_clock_source(h.root.path()), "kvm-clock");
}

TEST(held_memory, is_that_of_huge_pages_and_the_limit_of_the_zfs_cache) {
  const fake_host h;
  EXPECT_EQ(held_memory_bytes(h.root.path()), 0U);
  h.write("/proc/meminfo", "MemTotal: 8388608 kB\nHugepagesize: 2048 kB\nHugetlb: 1048576 kB\n");
  h.write("/proc/spl/kstat/zfs/arcstats", "name type data\nc_min 4 1\nc_max 4 2147483648\n");
  EXPECT_EQ(held_memory_bytes(h.root.path()), 3 * GiB);
}

TEST(address_bits, are_those_of_the_first_processor) {
  EXPECT_EQ(
      address_bits_in("model name\t: x\naddress sizes\t: 39 bits physical, 48 bits virtual\n"),
      39U);
  EXPECT_EQ(address_bits_in("flags\t: fpu\n"), 36U)
      << "the default if cpuinfo lists no address sizes";
}

TEST(disk_capacity, does_not_depend_on_how_full_the_vm_disks_are) {
  constexpr auto gib = limits::GiB;
  EXPECT_EQ(disk_capacity(10 * gib, 0), 10 * gib);
  EXPECT_EQ(disk_capacity(4 * gib, 6 * gib), 10 * gib);
}

TEST(disk_capacity, is_rounded_down_to_whole_gibibytes_unless_it_is_below_one) {
  constexpr auto gib = limits::GiB;
  EXPECT_EQ(disk_capacity(10 * gib + 123, 0), 10 * gib);
  EXPECT_EQ(disk_capacity(11 * gib - 1, 0), 10 * gib);
  EXPECT_EQ(disk_capacity(64 * limits::MiB + 1, 2), 64 * limits::MiB + 3);
  EXPECT_EQ(disk_capacity(0, 0), 0U);
}

TEST(offer, reserves_memory_and_overcommits_processors) {
  const auto c = offered({2, 10 * GiB, 100 * GiB}, {}, "");
  EXPECT_EQ(c.vcpus, 8U);
  EXPECT_EQ(c.memory_bytes, 9 * GiB);
  EXPECT_EQ(c.disk_bytes, 100 * GiB);
}

TEST(offer, uses_configured_amounts_unchanged) {
  const capacity given{3, 7 * GiB, 50 * GiB};
  const auto c = offered(given, given, "");
  EXPECT_EQ(c.vcpus, 3U);
  EXPECT_EQ(c.memory_bytes, 7 * GiB);
  EXPECT_EQ(c.disk_bytes, 50 * GiB);
}

TEST(offer, a_preset_scales_the_detected_or_configured_amounts) {
  const capacity host{4, 100 * GiB, 1000 * GiB};
  const auto amounts = [&](const char* preset) {
    const auto c = offered(host, {4, 0, 0}, preset);
    return std::array<std::uint64_t, 3>{c.vcpus, c.memory_bytes / GiB, c.disk_bytes / GiB};
  };
  EXPECT_EQ(amounts("conservative"), (std::array<std::uint64_t, 3>{4, 90, 900}));
  EXPECT_EQ(amounts("moderate"), (std::array<std::uint64_t, 3>{8, 102, 935}));
  EXPECT_EQ(amounts("aggressive"), (std::array<std::uint64_t, 3>{16, 142, 1235}));
}

}  // namespace
}  // namespace blixard::vm
