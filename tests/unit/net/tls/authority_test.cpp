// Tests the cluster's built-in certificate authority (CA) and the TLS files in a node's data
// directory.
#include "runtime/net/tls/authority.hpp"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <string>
#include <vector>

#include "runtime/base/os/system.hpp"
#include "runtime/net/tls/tls_credentials.hpp"
#include "runtime/net/tls/tls_directory.hpp"

namespace blixard::net {
namespace {

constexpr node_id two{2};

class cluster_ca : public ::testing::Test {
 protected:
  void SetUp() override { ASSERT_TRUE(directory.bootstrap(two)); }
  void TearDown() override { std::filesystem::remove_all(dir); }

  static std::string make_temporary_directory() {
    auto path = (std::filesystem::temp_directory_path() / "blixard-authority.XXXXXX").string();
    return ::mkdtemp(path.data());
  }
  [[nodiscard]] std::string text_of(const std::string& name) const {
    return read_file(directory.path() + "/" + name).value_or("");
  }
  /// Returns true if a peer that trusts only `trusted` accepts this node's certificate.
  [[nodiscard]] bool is_accepted_by(const std::string& trusted) const {
    auto files = directory.files();
    files.ca = dir + "/trusted.pem";
    return write_file(files.ca, trusted, false) && tls_credentials::load(files, two);
  }

  const std::string dir = make_temporary_directory();
  const tls_directory directory{dir};
};

TEST_F(cluster_ca, signs_a_non_expiring_certificate_for_the_nodes_key) {
  const auto tls = tls_credentials::load(directory.files(), two);
  ASSERT_TRUE(tls) << tls.error().message;
  EXPECT_EQ((*tls)->not_after(), 253'402'300'799);  // 9999-12-31 23:59:59
  EXPECT_EQ((*tls)->key(), hash_of_key(*directory.public_key()));
  EXPECT_EQ(authorities_in(directory.trusted()), std::vector{(*tls)->authority()});
  for (const auto& file : std::filesystem::directory_iterator{directory.path()})
    EXPECT_EQ(static_cast<unsigned>(file.status().permissions()), 0600U) << file.path();
}

TEST_F(cluster_ca, creating_it_again_changes_nothing) {
  const auto before = text_of("authority.pem") + text_of("node.key") + text_of("node.pem");
  ASSERT_TRUE(directory.bootstrap(two));
  EXPECT_EQ(text_of("authority.pem") + text_of("node.key") + text_of("node.pem"), before);
  EXPECT_FALSE(directory.is_due(two));
}

TEST_F(cluster_ca, a_missing_truncated_or_foreign_certificate_is_reissued) {
  const auto other = *directory.signer()->certify(node_id{3}, *directory.public_key());
  for (const auto& bad : {std::string{}, text_of("node.pem").substr(0, 700), other}) {
    ASSERT_TRUE(write_file(directory.files().cert, bad, false));
    EXPECT_TRUE(directory.is_due(two));
    ASSERT_TRUE(directory.renew(two));
    EXPECT_TRUE(tls_credentials::load(directory.files(), two));
  }
}

TEST_F(cluster_ca, a_chain_of_32_cas_fits_and_each_of_them_validates_the_node) {
  auto newest = *directory.signer();
  for (int i = 1; i < 32; ++i) newest = *newest.next(new_key());
  ASSERT_TRUE(directory.adopt(newest, two));
  EXPECT_LT(text_of("node.pem").size(), 32 * 1024);
  const auto all = certificates_in(newest.chain);
  ASSERT_EQ(all.size(), 32);
  for (const auto& one : all) EXPECT_TRUE(is_accepted_by(one));
}

TEST_F(cluster_ca, trusting_only_the_new_ca_rejects_certificates_of_the_old_one) {
  const auto next = *directory.signer()->next(new_key());
  EXPECT_TRUE(is_accepted_by(next.chain));
  EXPECT_FALSE(is_accepted_by(certificates_in(next.chain).front()));
}

TEST_F(cluster_ca, an_invalid_public_key_gets_no_certificate) {
  const auto good = *directory.public_key();
  for (const auto& bad : {std::string{}, good.substr(1), good + "x", new_key()})
    EXPECT_FALSE(directory.signer()->certify(two, bad));
  EXPECT_FALSE(authority::parse(new_key() + directory.trusted()));
}

}  // namespace
}  // namespace blixard::net
