#include "runtime/state/core/replica_gate.hpp"

#include <gtest/gtest.h>

#include "runtime/state/tables/replica_invariants.hpp"

namespace blixard::state {
namespace {

/// One letter per node: in sync, out, rewritten, or no replica.
pb::Vm vm_with_replicas(std::string_view states) {
  pb::Vm vm;
  auto& disk = *vm.add_disks();
  disk.set_format("raw");
  for (std::uint64_t node = 1; node <= states.size(); ++node)
    if (const auto at = std::string_view{"sor"}.find(states[node - 1]); at != std::string::npos)
      add_replica(disk, node, static_cast<pb::Disk::CopyState>(at));
  return vm;
}

TEST(replica_gate, an_in_sync_replica_is_never_rewritten_and_a_rewritten_one_never_rescued) {
  using enum replica_step;
  for (const auto step : {outdate, rewrite, catch_up, doubt, rescue}) {
    EXPECT_EQ(may_take_step(pb::Disk::COPY_IN_SYNC, step), step != rewrite);
    EXPECT_TRUE(may_take_step(pb::Disk::COPY_OUT, step));
    EXPECT_EQ(may_take_step(pb::Disk::COPY_REWRITTEN, step), step != rescue);
  }
}

TEST(replica_gate, every_combination_of_facts_has_its_verdict) {
  using enum hindrance;
  // The columns are the members of copy_facts. A dot matches both values.
  const std::vector<std::pair<std::string_view, hindrance>> table{
      {"y.....", unlisted},     {"ny....", may_be_newest}, {"nny...", last_good_block},
      {"nnnn..", last_in_sync}, {"nnnyn.", last_readable}, {"nnnyyn", not_replaced},
      {"nnnyyy", none}};
  for (unsigned bits = 0; bits < 64; ++bits) {
    const auto is = [bits](unsigned column) { return (bits >> column & 1U) != 0; };
    const auto row = std::ranges::find_if(table, [&](const auto& r) {
      unsigned column = 0;
      return std::ranges::none_of(r.first, [&](char c) { return c == (is(column++) ? 'n' : 'y'); });
    });
    ASSERT_NE(row, table.end());
    EXPECT_EQ(hindrance_to_destroy({is(0), is(1), is(2), is(3), is(4), is(5)}), row->second)
        << bits;
  }
}

TEST(replica_invariants, a_command_may_do_only_what_it_declares) {
  using enum replica_effect;
  const auto holds = [](const char* before, const char* after, replica_effect declared) {
    return broken_replica_invariant(inventory(), vm_with_replicas(before), vm_with_replicas(after),
                                    declared)
        .empty();
  };
  EXPECT_TRUE(holds("so", "so", none));
  EXPECT_FALSE(holds("ss", "so", none));
  EXPECT_TRUE(holds("sr", "ss", sync));
  EXPECT_FALSE(holds("sr", "ss", place));
  EXPECT_FALSE(holds("s-", "ss", migrate));
  EXPECT_TRUE(holds("ss", "s-", place));
  EXPECT_FALSE(holds("ss", "s-", attach));
  EXPECT_TRUE(holds("so", "-s", rescue));
  EXPECT_FALSE(holds("so", "oo", rescue));
}

}  // namespace
}  // namespace blixard::state
