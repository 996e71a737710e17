// Tests which proposals the leader joins into one entry.
#include "runtime/consensus/member/put_packer.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "messages/proto.hpp"
#include "tests/unit/state/key_batches.hpp"

namespace blixard::consensus {
namespace {

using state::testing::batch_of;
using state::testing::fixture;
using ::testing::ElementsAre;

std::vector<proposal> proposals_of(const std::vector<pb::Command>& commands) {
  std::vector<proposal> out;
  for (const auto& c : commands)
    out.push_back({{}, frame::make({.kind = frame_kind::command}, to_slice(c))});
  return out;
}

/// Returns the number of operations in each entry.
std::vector<std::size_t> entries_of(const std::vector<pb::Command>& commands,
                                    bool may_join = true) {
  auto all = proposals_of(commands);
  put_packer packer;
  std::vector<std::size_t> out;
  for (std::span<proposal> rest = all; !rest.empty();)
    out.push_back(packer.take(rest, may_join).operations);
  return out;
}

TEST(put_packer, joins_lone_puts_and_batches_in_their_order) {
  auto all = proposals_of({fixture::put_command("a", "1"), batch_of({{"b", "2"}, {"a", "3"}})});
  std::span<proposal> rest = all;
  const auto pack = put_packer{}.take(rest, true);
  EXPECT_EQ(pack.joined, to_slice(batch_of({{"a", "1"}, {"b", "2"}, {"a", "3"}})));
  EXPECT_EQ(pack.proposals.size(), 2U);
  EXPECT_EQ(all[0].from.batch_size, 0);
  EXPECT_EQ(all[1].from.batch_size, 2);
}

TEST(put_packer, no_put_passes_another_command) {
  const auto put = fixture::put_command("k", "v");
  auto conditional = put;
  conditional.mutable_kv_put()->set_if_version_set(true);
  EXPECT_THAT(entries_of({put, put, conditional, conditional, put, put, put}),
              ElementsAre(2, 1, 1, 3));
}

TEST(put_packer, joins_nothing_while_a_member_does_not_know_batches) {
  EXPECT_THAT(entries_of(std::vector(2, fixture::put_command("k", "v")), false), ElementsAre(1, 1));
}

TEST(put_packer, an_entry_is_limited_in_puts_and_bytes_and_a_large_put_is_not_copied) {
  const auto small = fixture::put_command("k", "v");
  EXPECT_THAT(entries_of(std::vector(batches::operations_max + 1, small)),
              ElementsAre(batches::operations_max, 1));
  const auto medium = fixture::put_command("k", std::string(batches::put_max_bytes - 9, 'v'));
  ASSERT_EQ(medium.ByteSizeLong(), batches::put_max_bytes);
  constexpr auto fitting = put_packer::entry_max_bytes / batches::put_max_bytes;
  EXPECT_THAT(entries_of(std::vector(fitting + 1, medium)), ElementsAre(fitting, 1));
  const auto large = fixture::put_command("k", std::string(batches::put_max_bytes - 8, 'v'));
  EXPECT_THAT(entries_of({small, large, small, small}), ElementsAre(1, 1, 2));
}

}  // namespace
}  // namespace blixard::consensus
