// Claims about the state of a TPM on its disk, through every order of failures.
#include <gmock/gmock.h>

#include <cstddef>
#include <deque>
#include <map>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "runtime/guard/process/guard_tpm.hpp"
#include "runtime/guard/shared/tpm_slots.hpp"

namespace blixard::vm {
namespace {

using kind = kept_tpm::kind;

constexpr std::size_t block = 4096;
const std::string blank(tpm_area_bytes, '\0');

/// The TPM after so many changes: two blocks in a slot, and no two of the same length.
std::string state_number(int n) {
  return std::string(block + 100 * static_cast<std::size_t>(n), static_cast<char>('0' + n));
}

/// The areas that turn up, by number: the search compares and copies only numbers.
class areas {
 public:
  areas() { (void)number_of(blank); }

  /// Which state a start finds there. 0: none, and a new TPM is made; -1: the start is refused.
  [[nodiscard]] int found(int area) const { return all_[static_cast<std::size_t>(area)].found; }

  /// `to` when these blocks (a bit for each) have come of the write that `from` asks for to hold
  /// `state`. -1: it asks for none.
  int written(int from, int state, int to, unsigned blocks) {
    const auto [it, is_new] = written_.try_emplace({from, state, to, blocks}, -1);
    if (!is_new) return it->second;
    const auto write = next_tpm_write(bytes_of(from), state_number(state));
    if (!write) return -1;
    auto bytes = bytes_of(to);
    EXPECT_EQ(write->bytes.size(), 2 * block);
    for (std::size_t i = 0; i < 2; ++i)
      if ((blocks >> i & 1U) != 0)
        bytes.replace(write->at + i * block, block, write->bytes, i * block, block);
    return it->second = number_of(bytes);
  }

 private:
  struct one {
    std::string used;  // the two blocks of each slot
    int found;
  };

  [[nodiscard]] std::string bytes_of(int area) const {
    const auto& used = all_[static_cast<std::size_t>(area)].used;
    auto out = blank;
    out.replace(0, 2 * block, used, 0, 2 * block);
    return out.replace(tpm_slot_bytes, 2 * block, used, 2 * block);
  }

  int number_of(const std::string& bytes) {
    auto used = bytes.substr(0, 2 * block) + bytes.substr(tpm_slot_bytes, 2 * block);
    const auto [it, is_new] = numbers_.try_emplace(used, static_cast<int>(all_.size()));
    if (!is_new) return it->second;
    const auto kept = read_tpm(bytes);
    const int n = kept.is == kind::whole ? kept.state[0] - '0' : kept.is == kind::nothing ? 0 : -1;
    EXPECT_TRUE(n <= 0 || kept.state == state_number(n)) << "a mixture of states";
    all_.push_back({std::move(used), n});
    return it->second;
  }

  std::vector<one> all_;
  std::map<std::string, int> numbers_;
  std::map<std::tuple<int, int, int, unsigned>, int> written_;
};

/// Between two writes. Both copies are equal then: after a failure the one from which the VM starts
/// counts, and the other is made like it (runtime/disks/replication).
struct world {
  int area = 0;
  int tpm = 0;      // the state that swtpm has; 0: it does not run
  int made = 0;     // states so far
  int durable = 0;  // the newest state of which a write was done, or from which a guest has run
  int failures = 0;
  auto operator<=>(const world&) const = default;
};

TEST(tpm_slots, no_order_of_torn_writes_deaths_and_failovers_loses_a_state_that_was_kept) {
  constexpr int states_max = 4;
  constexpr int failures_max = 3;
  constexpr unsigned all_blocks = 3;
  areas disks;
  std::set<world> seen;
  std::deque<world> open;
  const auto reach = [&](const world& w) {
    if (seen.insert(w).second) open.push_back(w);
  };
  reach({});
  for (; !open.empty(); open.pop_front()) {
    const world w = open.front();
    const int found = disks.found(w.area);
    ASSERT_GE(found, w.durable) << "refused, older, or a new TPM where there was one";
    if (w.tpm == 0 && found != 0) reach({w.area, found, w.made, found, w.failures});
    // The TPM changes; or a start makes one.
    if (w.made < states_max && (w.tpm != 0 || found == 0))
      reach({w.area, w.made + 1, w.made + 1, w.durable, w.failures});
    if (w.tpm == 0) continue;
    const int whole = disks.written(w.area, w.tpm, w.area, all_blocks);
    if (whole >= 0) reach({whole, w.tpm, w.made, w.tpm, w.failures});
    ASSERT_TRUE(whole >= 0 || found == w.tpm);
    if (w.failures == failures_max) continue;
    reach({w.area, 0, w.made, w.durable, w.failures + 1});
    // Of a write any blocks are on the copy that is left. Or it has failed, and the guest goes on.
    for (unsigned blocks = 1; whole >= 0 && blocks <= all_blocks; ++blocks)
      for (const int tpm : {0, w.tpm})
        reach(
            {disks.written(w.area, w.tpm, w.area, blocks), tpm, w.made, w.durable, w.failures + 1});
  }
  EXPECT_GT(seen.size(), 1000U);
}

TEST(tpm_slots, damage_to_one_slot_costs_nothing_and_to_both_is_not_taken_for_no_tpm) {
  auto area = tpm_area_of("old");
  while (const auto next = next_tpm_write(area, "new"))
    area.replace(next->at, next->bytes.size(), next->bytes);
  for (std::size_t at = 0; at < 27; ++at) {
    auto both = area;
    for (const auto slot : {std::size_t{0}, tpm_slot_bytes}) {
      auto one = area;
      one[slot + at] ^= 0x40;
      both[slot + at] ^= 0x40;
      EXPECT_EQ(read_tpm(one).state, "new") << at;
      EXPECT_EQ(next_tpm_write(one, "new").value_or(tpm_write{.at = 1}).at, slot) << at;
    }
    EXPECT_EQ(read_tpm(both).is, kind::damaged) << at;
  }
}

TEST(tpm_slots, have_the_bytes_that_disks_keep_and_room_for_the_largest_state) {
  using namespace std::string_literals;
  const auto area = tpm_area_of("abc");
  EXPECT_EQ(area.substr(0, 20), "BXTPM001\1\0\0\0\0\0\0\0\3\0\0\0"s);
  EXPECT_EQ(area.substr(tpm_slot_bytes, 9), "BXTPM001\2");
  EXPECT_EQ(area.substr(24, 4), "abc\0"s);
  const std::string largest(tpm_state_max_bytes, 'x');
  EXPECT_TRUE(read_tpm(tpm_area_of(largest)).state == largest);
}

TEST(a_start, makes_a_tpm_only_where_there_was_none_or_where_it_is_asked_to) {
  const auto start = [](kind is, bool was_kept, bool is_new) {
    launch_plan plan;
    plan.tpm = {.was_kept = was_kept, .is_new = is_new};
    const auto state = tpm_to_start_with({is, is == kind::whole ? "its own" : ""}, plan);
    return state ? *state : state.error().message;
  };
  using testing::StartsWith;
  EXPECT_EQ(start(kind::nothing, false, false), "");
  EXPECT_THAT(start(kind::nothing, true, false), StartsWith("the state of its TPM is missing; "));
  for (const bool was_kept : {false, true}) {
    EXPECT_EQ(start(kind::whole, was_kept, false), "its own");
    EXPECT_THAT(start(kind::damaged, was_kept, false),
                StartsWith("the state of its TPM is damaged; "));
    for (const auto is : {kind::nothing, kind::whole, kind::damaged})
      EXPECT_EQ(start(is, was_kept, true), "");
  }
}

}  // namespace
}  // namespace blixard::vm
