// Tests cluster id generations: a recovered cluster gets a new id that is related to its old one.
#include "messages/generation.hpp"

#include <gtest/gtest.h>

namespace blixard {
namespace {

TEST(generation, the_next_cluster_id_differs_and_is_recognised_as_related) {
  constexpr cluster_id first{0xC253D65D451D38DD};
  for (const std::uint64_t random : {0x0ULL, 0x1D38DDULL, 0xFFFFFFFFFFFFFFFFULL, 0x123456789ULL}) {
    const auto next = next_generation(first, random);
    EXPECT_NE(next, first) << random;
    EXPECT_TRUE(are_related_clusters(first, next)) << random;
    EXPECT_TRUE(are_related_clusters(next, next_generation(next, random)));
  }
}

TEST(generation, the_next_cluster_id_is_not_zero_for_a_small_id) {
  EXPECT_TRUE(next_generation(cluster_id{1}, 0));
  EXPECT_TRUE(next_generation(cluster_id{0xFFFFFF}, 0));
}

TEST(generation, identical_unrelated_or_empty_ids_are_not_generations) {
  constexpr cluster_id one{0xC253D65D451D38DD};
  EXPECT_FALSE(are_related_clusters(one, one));
  EXPECT_FALSE(are_related_clusters(one, cluster_id{0xC253D65D441D38DD}));
  EXPECT_FALSE(are_related_clusters(one, cluster_id{}));
  EXPECT_FALSE(are_related_clusters(cluster_id{}, cluster_id{1}));
}

}  // namespace
}  // namespace blixard
