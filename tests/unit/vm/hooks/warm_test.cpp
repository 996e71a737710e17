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

std::string big_endian(std::uint64_t value, int bytes) {
  std::string out;
  while (bytes-- > 0) out += static_cast<char>(value >> (8 * bytes));
  return out;
}
std::string length_prefixed(const std::string& name) { return big_endian(name.size(), 1) + name; }
/// Encodes one page of the stream. An empty `block` means the same block as the previous page.
std::string page_of(const std::string& block, std::uint64_t number, char filling) {
  const std::uint64_t flags = (filling == 0 ? 2U : 8U) | (block.empty() ? 0x20U : 0U);
  return big_endian(number * page | flags, 8) + (block.empty() ? "" : length_prefixed(block)) +
         std::string(filling == 0 ? 1 : page, filling);
}

/// Builds the migration stream of a machine with four pages of RAM and one page of ROM.
std::string stream_with(const std::string& pages, const std::string& last_pages) {
  const auto end = big_endian(0x10, 8) + big_endian(0x7e, 1) + big_endian(2, 4);
  return "QEVM" + big_endian(3, 4) + big_endian(7, 1) + big_endian(3, 4) + "q35" +
         big_endian(1, 1) + big_endian(2, 4) + length_prefixed("ram") + big_endian(4, 8) +
         big_endian(5 * page | 4U, 8) + length_prefixed("pc.ram") + big_endian(4 * page, 8) +
         length_prefixed("pc.rom") + big_endian(page, 8) + end + big_endian(2, 1) +
         big_endian(2, 4) + pages + end + big_endian(3, 1) + big_endian(2, 4) + last_pages + end +
         big_endian(4, 1) + "devices" + big_endian(6, 2) + big_endian(2, 4) + "{}";
}

struct split_result {
  std::string ram;
  std::string rest;
};

tl::expected<split_result, error> split(std::string_view stream, std::uint64_t reserve_bytes = 0) {
  const unique_fd from{::memfd_create("from", 0)};
  const unique_fd ram{::memfd_create("ram", 0)};
  const unique_fd rest{::memfd_create("rest", 0)};
  EXPECT_EQ(::pwrite(from.get(), stream.data(), stream.size(), 0), std::ssize(stream));
  const auto text = [](const unique_fd& fd) {
    return read_file("/proc/self/fd/" + std::to_string(fd.get())).value();
  };
  return split_memory(from.get(), ram.get(), rest.get(), reserve_bytes).map([&] {
    return split_result{text(ram), text(rest)};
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
  const auto complete = stream_with(page_of("pc.ram", 0, 0), "");
  ASSERT_TRUE(split(complete));
  for (std::size_t size = 0; size < complete.size(); ++size) {
    const auto out = split(complete.substr(0, size));
    ASSERT_FALSE(out) << size;
    EXPECT_EQ(out.error().code, errc::internal) << size;
  }
}

TEST(memory_split, an_unsupported_page_is_rejected) {
  constexpr std::uint64_t compressed = 0x100;
  for (const auto& pages : {big_endian(compressed, 8), page_of("pc.ram", 4, 'a')}) {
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

class warm_clone : public testing::Test {
 protected:
  warm_clone() {
    clone_.accelerator = "tcg";
    clone_.uuid = "source";
    clone_.memory_bytes = limits::GiB;
    clone_.links = {{"02:00:00:00:00:01", 1400}};
    clone_.disks = {{"/own", "", ""}, {"/a", "logs", "a"}, {"/b", "data", "b"}};
    saved_.machine = shape_of(clone_);
    saved_.machine.disk_ports = {"b", "", "a"};
    saved_.machine.run.memory_bytes = limits::GiB;
    saved_.disks = {{"logs"}, {"data"}};
    clone_.uuid = "copy";
    clone_.links = {{"02:00:00:00:00:02", 1400}};
    clone_.disks = {{"/own", "", ""}, {"/c", "logs-job", "c"}, {"/d", "data-job", "d"}};
  }

  qemu_request clone_;
  memory_header saved_;
};

TEST_F(warm_clone, uses_its_own_disk_ids_on_the_ports_of_the_source_machine) {
  ASSERT_TRUE(adapt_to_clone(saved_, clone_));
  ASSERT_TRUE(apply_shape(clone_, saved_.machine));
  EXPECT_THAT(clone_.disk_ports, ElementsAre("d", "", "c"));
}

TEST_F(warm_clone, matches_disks_by_name_in_any_order) {
  clone_.disks = {{"/own", "", ""}, {"/d", "data", "d"}, {"/c", "logs", "c"}};
  ASSERT_TRUE(adapt_to_clone(saved_, clone_));
  EXPECT_THAT(saved_.machine.disk_ports, ElementsAre("d", "", "c"));
}

TEST_F(warm_clone, is_rejected_if_its_hardware_differs_from_the_saved_machine) {
  const auto refusal = [this](void (*change)(qemu_request&)) {
    auto copy = clone_;
    auto saved = saved_;
    change(copy);
    const auto fits = adapt_to_clone(saved, copy);
    return fits ? std::string{} : fits.error().message;
  };
  EXPECT_THAT(refusal([](qemu_request& r) { r.vcpus = 2; }), HasSubstr("vCPUs"));
  EXPECT_THAT(refusal([](qemu_request& r) { r.memory_bytes *= 2; }), HasSubstr("memory"));
  EXPECT_THAT(refusal([](qemu_request& r) { r.links.clear(); }), HasSubstr("number of NICs"));
  EXPECT_THAT(refusal([](qemu_request& r) { r.links[0].mtu = 1500; }), HasSubstr("MTU"));
  EXPECT_THAT(refusal([](qemu_request& r) { r.disks.pop_back(); }), HasSubstr("disks"));
  EXPECT_THAT(refusal([](qemu_request& r) { r.ports = {{80, 80}}; }), HasSubstr("ports"));
}

}  // namespace
}  // namespace blixard::vm
