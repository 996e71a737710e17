// Tests parsing of image checksums in the forms that users supply: typed, pasted, or written by
// other programs.
#include "runtime/base/text/checksum_list.hpp"

#include <gmock/gmock.h>

#include "runtime/base/text/hex.hpp"

namespace blixard {
namespace {

using ::testing::HasSubstr;

const std::string a(64, 'a');
const std::string b(64, 'b');
const std::string c(128, 'c');

std::string sum(std::string_view text, std::string_view name = "debian.qcow2") {
  const auto found = find_checksum(text, name);
  return found ? hex_encode(*found) : found.error().message;
}

TEST(checksums, are_found_in_all_common_formats) {
  for (const auto& text : std::vector<std::string>{
           c,
           "  " + c + " \n",
           std::string(128, 'C'),
           "sha512:" + c,
           a + "  other.qcow2\r\n" + c + "  debian.qcow2\r\n",
           c + " *./images/debian.qcow2\n" + a + "  debian.qcow2.xz\n",
           "SHA512 (debian.qcow2) = " + c + "\nSHA512 (other) = " + std::string(128, 'd') + "\n",
           "SHA2-512(debian.qcow2)= " + c,
           "Algorithm  Hash  Path\n---------  ----  ----\nSHA512  " + c + "  C:\\debian.qcow2\n",
           "-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA512\n\n" + c + "  debian.qcow2\n" + a +
               "  x\n-----BEGIN PGP SIGNATURE-----\n\niQIzBAEBCgAdFiEE\n",
           // If a file lists both, the longer checksum is used.
           a + "  debian.qcow2\n" + c + "  debian.qcow2\n",
       })
    EXPECT_EQ(sum(text), c) << text;
  EXPECT_EQ(sum(a + "  was-renamed.qcow2"), a)
      << "a single checksum is used regardless of its file name";
}

TEST(checksums, unusable_input_is_rejected_with_a_reason) {
  EXPECT_THAT(sum(std::string(32, 'a') + "  debian.qcow2"), HasSubstr("is an MD5 checksum"));
  EXPECT_THAT(sum(std::string(40, 'a')), HasSubstr("is an SHA-1 checksum"));
  EXPECT_THAT(sum(a.substr(1)), HasSubstr("contains no SHA-256"));
  EXPECT_THAT(sum(""), HasSubstr("contains no SHA-256"));
  EXPECT_THAT(sum(a + "  x\n" + b + "  y\n"),
              HasSubstr("has 2 checksums, but none for debian.qcow2"));
  EXPECT_THAT(sum(a + "  old-debian.qcow2\n" + b + "  debian.qcow2.sig\n"), HasSubstr("none for"));
}

}  // namespace
}  // namespace blixard
