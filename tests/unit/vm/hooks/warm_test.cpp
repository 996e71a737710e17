// Tests the saved memory that a warm start uses: how QEMU's stream is split into RAM and remaining
// state, and how the saved machine is adapted to a clone.
#include <gmock/gmock.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cstdint>
#include <string>
#include <string_view>

#include "messages/limits.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/vm/hooks/warm_hook.hpp"
#include "runtime/vm/qemu/memory_split.hpp"

namespace blixard::vm {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

constexpr std::uint64_t page = 4096;

std::string be(std::uint64_t value, int bytes) {
  std::string out;
  while (bytes-- > 0) out += static_cast<char>(value >> (8 * bytes));
  return out;
}
std::string named(const std::string& name) { return be(name.size(), 1) + name; }
/// Encodes one page of the stream. An empty `block` means the same block as the previous page.
std::string page_of(const std::string& block, std::uint64_t number, char filling) {
  const std::uint64_t flags = (filling == 0 ? 2U : 8U) | (block.empty() ? 0x20U : 0U);
  return be(number * page | flags, 8) + (block.empty() ? "" : named(block)) +
         std::string(filling == 0 ? 1 : page, filling);
}

/// Builds the migration stream of a machine with four pages of RAM and one page of ROM.
std::string stream_with(const std::string& pages, const std::string& last_pages) {
  const auto end = be(0x10, 8) + be(0x7e, 1) + be(2, 4);
  return "QEVM" + be(3, 4) + be(7, 1) + be(3, 4) + "q35" + be(1, 1) + be(2, 4) + named("ram") +
         be(4, 8) + be(5 * page | 4U, 8) + named("pc.ram") + be(4 * page, 8) + named("pc.rom") +
         be(page, 8) + end + be(2, 1) + be(2, 4) + pages + end + be(3, 1) + be(2, 4) + last_pages +
         end + be(4, 1) + "devices" + be(6, 2) + be(2, 4) + "{}";
}

struct parted {
  std::string ram;
  std::string rest;
};

tl::expected<parted, error> split(std::string_view stream, std::uint64_t reserve_bytes = 0) {
  const unique_fd from{::memfd_create("from", 0)};
  const unique_fd ram{::memfd_create("ram", 0)};
  const unique_fd rest{::memfd_create("rest", 0)};
  EXPECT_EQ(::pwrite(from.get(), stream.data(), stream.size(), 0), std::ssize(stream));
  const auto text = [](const unique_fd& fd) {
    return read_file("/proc/self/fd/" + std::to_string(fd.get())).value();
  };
  return split_memory(from.get(), ram.get(), rest.get(), reserve_bytes).map([&] {
    return parted{text(ram), text(rest)};
  });
}

TEST(memory_split, ram_pages_are_written_at_their_offsets_and_the_rest_stays_a_stream) {
  const auto rom = page_of("pc.rom", 0, 'r');
  const auto out = split(stream_with(page_of("pc.ram", 0, 'a') + page_of("", 1, 'b') +
                                         page_of("", 2, 'c') + page_of("", 3, 0) + rom,
                                     page_of("pc.ram", 0, 'A') + page_of("", 1, 0)));
  ASSERT_TRUE(out) << out.error().message;
  EXPECT_TRUE(out->ram == std::string(page, 'A') + std::string(page, 0) + std::string(page, 'c') +
                              std::string(page, 0))
      << "the last version of a page wins";
  EXPECT_TRUE(out->rest == stream_with(rom, ""));
}

TEST(memory_split, a_truncated_stream_is_rejected) {
  const auto whole = stream_with(page_of("pc.ram", 0, 0), "");
  ASSERT_TRUE(split(whole));
  for (std::size_t size = 0; size < whole.size(); ++size) {
    const auto out = split(whole.substr(0, size));
    ASSERT_FALSE(out) << size;
    EXPECT_EQ(out.error().code, errc::internal) << size;
  }
}

TEST(memory_split, an_unsupported_page_is_rejected) {
  constexpr std::uint64_t compressed = 0x100;
  for (const auto& pages : {be(compressed, 8), page_of("pc.ram", 4, 'a')}) {
    const auto out = split(stream_with(pages, ""));
    ASSERT_FALSE(out);
    EXPECT_EQ(out.error().code, errc::unsupported);
  }
}

TEST(memory_split, does_not_use_the_file_systems_reserved_space) {
  const auto out = split(stream_with(page_of("pc.ram", 0, 'a'), ""), std::uint64_t{1} << 60U);
  ASSERT_FALSE(out);
  EXPECT_EQ(out.error().code, errc::disk_full);
}

class copy_of_memory : public testing::Test {
 protected:
  copy_of_memory() {
    copy_.accelerator = "tcg";
    copy_.uuid = "source";
    copy_.memory_bytes = limits::GiB;
    copy_.links = {{"02:00:00:00:00:01", 1400}};
    copy_.disks = {{"/own", "", ""}, {"/a", "logs", "a"}, {"/b", "data", "b"}};
    saved_.machine = shape_of(copy_);
    saved_.machine.disk_ports = {"b", "", "a"};
    saved_.machine.run.memory_bytes = limits::GiB;
    saved_.disks = {{"logs"}, {"data"}};
    copy_.uuid = "copy";
    copy_.links = {{"02:00:00:00:00:02", 1400}};
    copy_.disks = {{"/own", "", ""}, {"/c", "logs-job", "c"}, {"/d", "data-job", "d"}};
  }

  qemu_request copy_;
  memory_header saved_;
};

TEST_F(copy_of_memory, uses_its_own_disk_ids_on_the_ports_of_the_source_machine) {
  ASSERT_TRUE(fit_to_copy(saved_, copy_));
  ASSERT_TRUE(take_shape(copy_, saved_.machine));
  EXPECT_THAT(copy_.disk_ports, ElementsAre("d", "", "c"));
}

TEST_F(copy_of_memory, matches_disks_by_name_in_any_order) {
  copy_.disks = {{"/own", "", ""}, {"/d", "data", "d"}, {"/c", "logs", "c"}};
  ASSERT_TRUE(fit_to_copy(saved_, copy_));
  EXPECT_THAT(saved_.machine.disk_ports, ElementsAre("d", "", "c"));
}

TEST_F(copy_of_memory, is_rejected_if_its_hardware_differs_from_the_saved_machine) {
  const auto refusal = [this](void (*change)(qemu_request&)) {
    auto copy = copy_;
    auto saved = saved_;
    change(copy);
    const auto fits = fit_to_copy(saved, copy);
    return fits ? std::string{} : fits.error().message;
  };
  EXPECT_THAT(refusal([](qemu_request& r) { r.vcpus = 2; }), HasSubstr("processors"));
  EXPECT_THAT(refusal([](qemu_request& r) { r.memory_bytes *= 2; }), HasSubstr("memory"));
  EXPECT_THAT(refusal([](qemu_request& r) { r.links.clear(); }), HasSubstr("number of links"));
  EXPECT_THAT(refusal([](qemu_request& r) { r.links[0].mtu = 1500; }), HasSubstr("MTU"));
  EXPECT_THAT(refusal([](qemu_request& r) { r.disks.pop_back(); }), HasSubstr("disks"));
  EXPECT_THAT(refusal([](qemu_request& r) { r.ports = {{80, 80}}; }), HasSubstr("ports"));
}

}  // namespace
}  // namespace blixard::vm
