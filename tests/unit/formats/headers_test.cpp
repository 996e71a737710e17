// Tests the edge cases of qcow2 and tar headers. The tests of the callers use real files.
#include <gtest/gtest.h>

#include <string>

#include "runtime/formats/qcow2.hpp"
#include "runtime/formats/tar_header.hpp"

namespace blixard::formats {
namespace {

using namespace std::string_view_literals;

/// A version 3 header with 64 KiB clusters, whose data is in the file "first".
struct qcow2_headers : ::testing::Test {
  std::string bytes = std::string(65'536, '\0');

  qcow2_headers() {
    put(0, "QFI\xfb\0\0\0\3"sv);
    put(23, "\x10");
    put(79, "\4");
    put(103,
        "\x68"
        "DATA\0\0\0\5first"sv);
  }
  void put(std::size_t at, std::string_view what) { bytes.replace(at, what.size(), what); }
  [[nodiscard]] qcow2_header parsed() const { return parse_qcow2_header(in_memory(bytes)).value(); }
};

TEST_F(qcow2_headers, the_data_file_is_the_one_that_qemu_would_open) {
  EXPECT_EQ(parsed().data_file, "first");
  put(120, "skip\0\0\xc0\0"sv);
  put(128 + 0xc000, "DATA\0\0\0\4last"sv);
  EXPECT_EQ(parsed().data_file, "last") << "extensions may fill the first cluster";
  put(15, "\x78\0\0\0\4"sv);
  EXPECT_EQ(parsed().backing, "skip");
  EXPECT_EQ(parsed().data_file, "first") << "they end at the name of the backing file";
  put(7, "\2");
  EXPECT_FALSE(parsed().data_file) << "version 2 has no feature bits";
}

TEST_F(qcow2_headers, a_backing_name_that_is_too_long_or_outside_the_file_is_damaged) {
  for (const auto place : {"\0\0\0\0\0\0\2\0\0\0\4\0"sv, "\0\0\0\0\0\0\xff\xff\0\0\0\2"sv,
                           "\xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\2"sv}) {
    put(8, place);
    EXPECT_TRUE(parsed().has_damaged_name);
    EXPECT_EQ(parsed().backing, "");
  }
}

TEST(tar_headers, sizes_survive_a_round_trip_up_to_the_limit) {
  constexpr std::uint64_t octal_max = (std::uint64_t{8} << 30U) - 1;
  for (const auto bytes :
       {std::uint64_t{0}, octal_max, octal_max + 1, tar_header::entry_max_bytes}) {
    const tar_header header{'0', std::string(tar_header::name_max_bytes, 'n'), bytes};
    EXPECT_EQ(parse_tar_header(encode_tar_header(header, 1)), header) << bytes;
  }
  EXPECT_FALSE(parse_tar_header(encode_tar_header({'0', "a", UINT64_MAX}, 1)));
}

TEST(tar_headers, a_name_is_not_taken_for_a_pax_record) {
  tar_attributes next;
  next.add_pax_records("27 path=a size=1\n9 size=2\n\n");
  EXPECT_EQ(next.name, "a size=1\n9 size=2\n");
  EXPECT_FALSE(next.bytes);
  next.add_pax_records("20 size=10737418240\n99 size=1\n");
  EXPECT_EQ(next.bytes, 10'737'418'240U);
}

}  // namespace
}  // namespace blixard::formats
