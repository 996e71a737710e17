// Compares range_set with std::set, for disk sizes that end at various bit positions of the
// bitmap's last 64-bit word.
#include "runtime/disks/replication/range_set.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <set>

namespace blixard::replication {
namespace {

std::uint64_t next(std::uint64_t& state) {
  state = state * 6364136223846793005ULL + 1442695040888963407ULL;
  return state >> 33;
}

std::set<std::uint64_t> take_all(range_set& s, std::uint32_t batch_size) {
  std::set<std::uint64_t> all;
  for (auto taken = s.take_first(batch_size); taken.count != 0; taken = s.take_first(batch_size)) {
    EXPECT_LE(taken.count, batch_size);
    for (auto r = taken.first; r < taken.end(); ++r) EXPECT_TRUE(all.insert(r).second);
  }
  EXPECT_TRUE(s.empty());
  return all;
}

TEST(range_set, behaves_like_std_set) {
  std::uint64_t seed = 1;
  for (const std::uint64_t size : {1, 63, 64, 65, 4'096, 4'097, 300'000}) {
    range_set a(size);
    range_set b(size);
    std::set<std::uint64_t> in_a;
    std::set<std::uint64_t> in_b;
    for (int n = 0; n < 500; ++n) {
      const auto first = next(seed) % size;
      const range_run s{first, static_cast<std::uint32_t>(std::min(size - first, next(seed) % 70))};
      auto& model = n % 3 == 0 ? in_b : in_a;
      std::uint32_t lacks = 0;
      for (auto r = s.first; r < s.end(); ++r) lacks += model.insert(r).second ? 1 : 0;
      EXPECT_EQ((n % 3 == 0 ? b : a).lacks(s), lacks);
      (n % 3 == 0 ? b : a).insert(s);
    }
    a.insert(b);
    in_a.insert(in_b.begin(), in_b.end());
    EXPECT_EQ(a.count(), in_a.size());
    EXPECT_EQ(take_all(a, 16), in_a);
    b.clear();
    EXPECT_EQ(take_all(b, 1), std::set<std::uint64_t>{});
  }
}

TEST(range_set, insert_all_stops_at_the_end_of_the_disk) {
  for (const std::uint64_t size : {1, 64, 65, 4'097}) {
    range_set s(size);
    s.insert_all();
    EXPECT_EQ(s.count(), size);
    EXPECT_EQ(take_all(s, 1'000).size(), size);
  }
}

TEST(range_set, erases_any_interval) {
  std::uint64_t seed = 1;
  for (int round = 0; round < 200; ++round) {
    constexpr std::uint64_t size = 4'200;
    range_set s{size};
    std::set<std::uint64_t> model;
    for (int i = 0; i < round * 20; ++i) s.insert(*model.insert(next(seed) % size).first);
    const auto first = next(seed) % size;
    const auto end = first + next(seed) % (size - first + 1);
    s.erase(first, end);
    model.erase(model.lower_bound(first), model.lower_bound(end));
    EXPECT_EQ(s.count(), model.size());
    EXPECT_EQ(take_all(s, 64), model);
  }
}

}  // namespace
}  // namespace blixard::replication
