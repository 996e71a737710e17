// Tests the copy-on-write tree, using std::map as the reference model.
#include "runtime/state/core/cow_tree.hpp"
#include "runtime/state/core/cow_map.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <functional>
#include <map>
#include <random>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace blixard::state {
namespace {

struct item {
  int key = 0;
  int value = 0;
};
struct order {
  using key_type = int;
  static int key_of(const item& i) noexcept { return i.key; }
  static std::strong_ordering compare(int a, int b) noexcept { return a <=> b; }
};
using tree = cow_tree<item, order>;

std::map<int, int> content(const tree& t) {
  std::map<int, int> out;
  int last = -1;
  t.for_each([&](const item& i) {
    EXPECT_LT(last, i.key) << "in order";
    last = i.key;
    out.emplace(i.key, i.value);
  });
  return out;
}

TEST(cow_map, iterates_and_updates_like_a_map_and_leaves_its_copies_alone) {
  std::mt19937 random(1);
  cow_map<int, int> all, copy;
  std::map<int, int> model, model_copy;
  const auto same = [](const auto& a, const auto& b) {
    return a.first == b.first && a.second == b.second;
  };
  for (int i = 0; i < 20'000; ++i) {
    const int key = static_cast<int>(random() % 3000);
    const int value = random() % 10 < (i < 10'000 ? 8U : 1U) ? i + 1 : 0;
    all.update(key, [&](int& stored) { stored = value; });
    model[key] = value;
    if (value == 0) model.erase(key);
    const int probe = static_cast<int>(random() % 3100);
    const auto key_at = [](auto it, auto end) { return it == end ? -1 : it->first; };
    ASSERT_EQ(key_at(all.lower_bound(probe), all.end()),
              key_at(model.lower_bound(probe), model.end()));
    ASSERT_EQ(key_at(all.upper_bound(probe), all.end()),
              key_at(model.upper_bound(probe), model.end()));
    if (i % 500 != 0) continue;
    ASSERT_TRUE(std::ranges::equal(all, model, same));
    ASSERT_TRUE(std::ranges::equal(copy, model_copy, same));
    copy = all;
    model_copy = model;
  }
}

TEST(cow_tree, behaves_like_a_map) {
  for (unsigned seed = 0; seed < 20; ++seed) {
    std::mt19937 random(seed);
    const int keys = seed % 2 == 0 ? 50 : 5000;
    tree t;
    std::map<int, int> model;
    for (int i = 0; i < 5000; ++i) {
      const int key = static_cast<int>(random() % static_cast<unsigned>(keys));
      // The tree first grows, then shrinks.
      if (random() % 10 < (i < 2500 ? 7U : 2U)) {
        item old;
        const bool fresh = t.put({key, i}, &old);
        EXPECT_EQ(fresh, !model.contains(key));
        if (!fresh) {
          EXPECT_EQ(old.value, model[key]);
        }
        model[key] = i;
      } else {
        item old;
        const bool existing = t.erase(key, &old);
        EXPECT_EQ(existing, model.contains(key));
        if (existing) {
          EXPECT_EQ(old.value, model[key]);
        }
        model.erase(key);
      }
      ASSERT_EQ(t.size(), model.size());
      const item* found = t.find(key);
      ASSERT_EQ(found != nullptr, model.contains(key));
    }
    EXPECT_EQ(content(t), model) << "seed " << seed;
    for (const auto& [key, value] : model) EXPECT_TRUE(t.erase(key));
    EXPECT_TRUE(t.empty());
    EXPECT_EQ(t.find(0), nullptr);
  }
}

TEST(cow_tree, copies_are_unaffected_by_later_changes) {
  std::mt19937 random(7);
  tree t;
  std::map<int, int> model;
  std::vector<std::pair<tree, std::map<int, int>>> copies;
  for (int i = 0; i < 20'000; ++i) {
    const int key = static_cast<int>(random() % 2000);
    if (random() % 3 != 0) {
      t.put({key, i});
      model[key] = i;
    } else {
      t.erase(key);
      model.erase(key);
    }
    if (i % 1000 == 0) copies.emplace_back(t, model);
    if (i % 3000 == 0 && copies.size() > 2) copies.erase(copies.begin() + 1);
  }
  for (const auto& [copy, expected] : copies) EXPECT_EQ(content(copy), expected);
  EXPECT_EQ(content(t), model);
}

// --- trees that are searched by tags and heads

struct text_item {
  std::string key;
  int value = 0;
};

/// An ordering with `tags` distinct tag values. If `tags` is 1, all keys collide.
template <unsigned tags>
struct text_order {
  using key_type = std::string;
  static std::string_view key_of(const text_item& i) noexcept { return i.key; }
  static std::strong_ordering compare(std::string_view a, std::string_view b) noexcept {
    return a.compare(b) <=> 0;
  }
  static std::uint8_t tag_of(std::string_view key) noexcept {
    return static_cast<std::uint8_t>(std::hash<std::string_view>{}(key) % tags);
  }
  static std::string_view text_of(std::string_view key) noexcept { return key; }
};

/// Generates keys that are hard to distinguish. Each has an empty, short or very long prefix,
/// followed by a short suffix from a small alphabet that includes zero and bytes above 0x7F. Some
/// keys are prefixes of others.
std::string hard_key(std::mt19937& random) {
  static constexpr std::string_view bytes{
      "\0\x01"
      "a\x80\xff",
      5};
  static const std::array<std::string, 4> prefixes{"", "k/", std::string(60, 'p'),
                                                   std::string(60, 'p') + std::string(9, '\0')};
  std::string out = prefixes[random() % prefixes.size()];
  for (auto n = random() % 11; n > 0; --n) out += bytes[random() % bytes.size()];
  return out;
}

template <class Tree>
std::map<std::string, int> texts(const Tree& t) {
  std::map<std::string, int> out;
  t.for_each([&](const text_item& i) {
    EXPECT_TRUE(out.empty() || out.rbegin()->first < i.key) << "in order";
    out.emplace(i.key, i.value);
  });
  return out;
}

/// Applies the same random changes to a tree and a map and compares them. Also checks that copies
/// of the tree taken along the way do not change.
template <class Order>
void check_against_map(unsigned seed) {
  std::mt19937 random(seed);
  cow_tree<text_item, Order> t;
  std::map<std::string, int> model;
  std::vector<std::pair<cow_tree<text_item, Order>, std::map<std::string, int>>> copies;
  for (int i = 0; i < 6000; ++i) {
    const std::string key = hard_key(random);
    text_item old;
    const auto existing = model.find(key);
    if (random() % 10 < (i < 4000 ? 8U : 1U)) {
      ASSERT_EQ(t.put({key, i}, &old), existing == model.end());
      model[key] = i;
    } else {
      ASSERT_EQ(t.erase(key, &old), existing != model.end());
      if (existing != model.end()) model.erase(existing);
    }
    ASSERT_EQ(t.size(), model.size());
    const std::string probe = hard_key(random);
    const auto* found = t.find(probe);
    const auto expected = model.find(probe);
    ASSERT_EQ(found != nullptr, expected != model.end());
    if (found != nullptr) {
      ASSERT_EQ(found->value, expected->second);
    }
    const auto from = model.lower_bound(probe);
    t.for_each_from(probe, [&](const text_item& first) {
      EXPECT_TRUE(from != model.end() && first.key == from->first);
      return false;
    });
    if (i % 1000 == 500) copies.emplace_back(t, model);
  }
  EXPECT_EQ(texts(t), model);
  for (const auto& [copy, expected_of_copy] : copies) EXPECT_EQ(texts(copy), expected_of_copy);
  for (const auto& [key, value] : model) ASSERT_TRUE(t.erase(key));
  EXPECT_TRUE(t.empty());
}

TEST(cow_tree, behaves_like_a_map_with_tags_and_key_heads) {
  for (unsigned seed = 0; seed < 5; ++seed) check_against_map<text_order<256>>(seed);
}

TEST(cow_tree, colliding_tags_do_not_affect_results) {
  for (unsigned seed = 0; seed < 5; ++seed) {
    check_against_map<text_order<1>>(seed);
    check_against_map<text_order<2>>(seed);
  }
}

TEST(cow_tree, descend_and_put_at_are_equivalent_to_put) {
  std::mt19937 random(3);
  cow_tree<text_item, text_order<256>> t;
  std::map<std::string, int> model;
  for (int i = 0; i < 5000; ++i) {
    const std::string key = hard_key(random);
    const auto where = t.descend(std::string_view{key});
    t.prefetch_match(where);
    text_item old;
    const auto existing = model.find(key);
    ASSERT_EQ(t.put_at(where, {key, i}, &old), existing == model.end());
    if (existing != model.end()) {
      ASSERT_EQ(old.value, existing->second);
    }
    model[key] = i;
  }
  EXPECT_EQ(texts(t), model);
}

TEST(cow_tree, overwriting_a_key_does_not_split_a_leaf) {
  tree t;
  for (int k = 0; k < 32; ++k) t.put({k, k});
  for (int k = 0; k < 32; ++k) t.put({k, -k});
  int leaves = 0;
  t.dispose([&] { ++leaves; });
  EXPECT_EQ(leaves, 1) << "the leaf is full, but no key was added";
}

TEST(key_heads, agree_with_a_linear_search) {
  std::mt19937 random(11);
  for (int round = 0; round < 300; ++round) {
    std::set<std::string> set;
    for (auto n = random() % 33; n > 0; --n) set.insert(hard_key(random));
    const std::vector<std::string> all(set.begin(), set.end());
    key_heads<32> heads;
    heads.read(all.size(), [&](std::size_t i) { return std::string_view{all[i]}; });
    for (int i = 0; i < 100; ++i) {
      const std::string key =
          i % 2 == 0 || all.empty() ? hard_key(random) : all[random() % all.size()];
      const auto [first, last] = heads.find(key);
      ASSERT_LE(first, last);
      ASSERT_LE(last, all.size());
      for (std::size_t k = 0; k < first; ++k) ASSERT_LE(all[k], key);
      for (std::size_t k = last; k < all.size(); ++k) ASSERT_GT(all[k], key);
    }
  }
}

TEST(key_heads, leave_at_most_one_candidate_when_keys_differ_early) {
  const std::vector<std::string> all{"bench/10422", "bench/10835", "bench/12407"};
  key_heads<32> heads;
  heads.read(all.size(), [&](std::size_t i) { return std::string_view{all[i]}; });
  const auto at = [&](std::string_view key) {
    const auto r = heads.find(key);
    return std::pair{r.first, r.last};
  };
  EXPECT_EQ(at("bench/10835"), (std::pair<std::size_t, std::size_t>{1, 2})) << "the key itself";
  EXPECT_EQ(at("bench/11"), (std::pair<std::size_t, std::size_t>{2, 2})) << "no candidate";
  EXPECT_EQ(at("bench/"), (std::pair<std::size_t, std::size_t>{0, 0})) << "before the first key";
  EXPECT_EQ(at("bench/2"), (std::pair<std::size_t, std::size_t>{3, 3})) << "after the last key";
}

TEST(cow_tree, incremental_release_pauses_at_each_unshared_leaf_and_does_not_affect_copies) {
  tree t;
  for (int k = 0; k < 10'000; ++k) t.put({k, k});
  const auto expected = content(t);
  int pauses = 0;
  const auto count = [&] { ++pauses; };
  tree copy = t;
  copy.dispose(count);
  EXPECT_EQ(pauses, 0) << "every leaf is shared with the other tree";
  EXPECT_TRUE(copy.empty());

  copy = t;
  for (int k = 0; k < 10'000; k += 100) t.put({k, -1});  // each copies a leaf
  copy.dispose(count);
  EXPECT_EQ(pauses, 100);
  auto changed = expected;
  for (int k = 0; k < 10'000; k += 100) changed[k] = -1;
  EXPECT_EQ(content(t), changed);

  pauses = 0;
  t.dispose(count);
  EXPECT_GE(pauses, 10'000 / 32) << "every leaf";
  EXPECT_TRUE(t.empty());
  t.put({1, 1});
  EXPECT_EQ(t.size(), 1U) << "the tree can be reused";
}

TEST(cow_tree, for_each_from_starts_at_the_lower_bound_and_stops_on_false) {
  tree t;
  for (int k = 0; k < 1000; k += 10) t.put({k, k});
  for (int from = -5; from < 1005; ++from) {
    int seen = 0;
    int first = -1;
    t.for_each_from(from, [&](const item& i) {
      if (seen++ == 0) first = i.key;
      return seen < 3;
    });
    const int expected = from <= 0 ? 0 : (from + 9) / 10 * 10;
    EXPECT_EQ(first, expected < 1000 ? expected : -1) << from;
    EXPECT_LE(seen, 3);
  }
}

TEST(cow_tree, compare_visits_only_the_leaves_that_changed) {
  std::mt19937 random(11);
  tree t;
  for (const int changes : {0, 1, 5, 300, 30'000, 0, 40, 20'000}) {
    const tree before = t;
    for (int i = 0; i < changes; ++i) {
      const int key = static_cast<int>(random() % 20'000);
      if (changes == 20'000 || random() % 4 == 0)
        t.erase(key);
      else
        t.put({key, static_cast<int>(random())});
    }
    EXPECT_EQ(before == t, changes == 0);
    std::map<int, int> now = content(before);
    std::size_t visited = 0;
    int last = -1;
    tree::compare(before, t, [&](const item* old, const item* is) {
      ++visited;
      const int key = is != nullptr ? is->key : old->key;
      EXPECT_LT(last, key) << "in order";
      last = key;
      EXPECT_EQ(old != nullptr, now.contains(key));
      EXPECT_TRUE(old == nullptr || is == nullptr || old->key == is->key);
      if (is != nullptr)
        now[key] = is->value;
      else
        now.erase(key);
      return true;
    });
    EXPECT_EQ(now, content(t)) << "after " << changes;
    EXPECT_LE(visited, static_cast<std::size_t>(changes) * 64);
  }
  int visited = 0;
  tree::compare(tree{}, t, [&](const item* old, const item* is) {
    EXPECT_TRUE(old == nullptr && is != nullptr);
    return ++visited < 3;
  });
  EXPECT_EQ(visited, 3) << "the comparison stops when the callback returns false";
}

TEST(cow_tree, erasing_a_missing_key_copies_nothing) {
  tree t;
  for (int k = 0; k < 100; ++k) t.put({k, k});
  const tree copy = t;
  EXPECT_FALSE(t.erase(1000));
  EXPECT_EQ(t.find(5), copy.find(5)) << "both trees still share the leaf";
}

}  // namespace
}  // namespace blixard::state
