// Tests the digests of image files, especially that holes cost no time and can be cancelled.
#include "runtime/images/digest.hpp"

#include <gtest/gtest.h>

#include <set>

#include "runtime/images/files.hpp"

namespace blixard::images {
namespace {

bool keeps_going(std::uint64_t /*bytes*/) { return true; }

/// Returns the digest of a file of `size` bytes that has only `data`, at `offset`.
std::string digest_of(digest_kind kind, std::uint64_t offset, const std::string& data,
                      std::uint64_t size) {
  digest out{kind};
  EXPECT_TRUE(out.add_zeroes_until(offset, keeps_going));
  out.add(data);
  EXPECT_TRUE(out.add_zeroes_until(size, keeps_going));
  return hex_encode(out.end());
}

TEST(digest, a_hole_equals_written_zeroes) {
  constexpr std::uint64_t size = 200'000;
  for (const auto kind : {digest_kind::sha256, digest_kind::sha512, digest_kind::sparse})
    for (const std::uint64_t offset : {0, 1, 65'533, 65'535, 65'536, 131'072, 199'997}) {
      const auto dense = std::string(size, '\0').replace(offset, 3, "abc");
      EXPECT_EQ(digest_of(kind, offset, "abc", size), digest_of(kind, 0, dense, size)) << offset;
    }
}

TEST(digest, a_sparse_one_depends_on_content_position_and_size) {
  constexpr auto size = std::uint64_t{1} << 50U;
  const std::set<std::string> all{digest_of(digest_kind::sparse, 0, "a", size),
                                  digest_of(digest_kind::sparse, 0, "b", size),
                                  digest_of(digest_kind::sparse, 1, "a", size),
                                  digest_of(digest_kind::sparse, 65'536, "a", size),
                                  digest_of(digest_kind::sparse, 0, "a", size + 1),
                                  digest_of(digest_kind::sparse, 0, "", size)};
  EXPECT_EQ(all.size(), 6U);
}

TEST(digest, the_format_of_a_sparse_one_is_fixed) {
  EXPECT_EQ(digest_of(digest_kind::sparse, 65'536, "abc", limits::GiB),
            "ee08c06e6b3908d5a69aeefd71f008952d89fbcb0c7176e5a4c7cc82794efcee");
}

TEST(digest, only_files_that_are_mostly_holes_give_up_their_sha256) {
  EXPECT_FALSE(is_mostly_holes(limits::GiB, 0));
  EXPECT_FALSE(is_mostly_holes(3 * limits::GiB, limits::GiB));
  EXPECT_TRUE(is_mostly_holes(200 * limits::GiB, 40 * limits::GiB));
}

TEST(digest, hashing_a_hole_can_be_cancelled) {
  digest hash{digest_kind::sha256};
  EXPECT_FALSE(
      hash.add_zeroes_until(std::uint64_t{1} << 50U, [](std::uint64_t done) { return done == 0; }));
}

}  // namespace
}  // namespace blixard::images
