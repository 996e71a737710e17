// Tests reading SSH keys and other text from the files that users supply.
#include "runtime/cli/commands/vm/first_boot.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace blixard::cli {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

const std::string key =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f";

std::string key_error_of(std::string_view text) {
  const auto keys = public_keys(text);
  return keys ? "" : keys.error().message;
}

TEST(first_boot, keys_are_found_regardless_of_a_bom_and_line_endings) {
  const std::string file = "\xEF\xBB\xBF# mine\r\n" + key + " me@home\r\n\r\n" +
                           "from=\"10.0.0.0/8\",command=\"echo hi\" " + key + "\r\n";
  EXPECT_THAT(*public_keys(*plain_text(file)),
              ElementsAre(key + " me@home", "from=\"10.0.0.0/8\",command=\"echo hi\" " + key));
  EXPECT_THAT(*public_keys(*plain_text("# mine\r" + key + "\r")), ElementsAre(key));
}

TEST(first_boot, input_that_is_not_a_public_key_is_rejected_with_a_reason) {
  EXPECT_THAT(key_error_of("-----BEGIN OPENSSH PRIVATE KEY-----\n"), HasSubstr("private key"));
  EXPECT_THAT(key_error_of("PuTTY-User-Key-File-3: ssh-ed25519\n"), HasSubstr("private key"));
  EXPECT_THAT(key_error_of("---- BEGIN SSH2 PUBLIC KEY ----\n"),
              HasSubstr("not in OpenSSH format"));
  EXPECT_THAT(key_error_of("\n# none\n"), HasSubstr("has no public key"));
  EXPECT_THAT(key_error_of("\n" + key.substr(0, key.size() - 8)), HasSubstr("line 2"));
}

TEST(first_boot, text_that_is_not_utf8_is_rejected) {
  using namespace std::string_view_literals;
  for (const auto bytes : {"caf\xE9"sv, "\xFF\xFEk\0"sv, "\xFE\xFF\0k"sv, "k\0"sv}) {
    const auto text = plain_text(bytes);
    ASSERT_FALSE(text) << *text;
    EXPECT_EQ(text.error().message, "is not UTF-8");
  }
}

}  // namespace
}  // namespace blixard::cli
