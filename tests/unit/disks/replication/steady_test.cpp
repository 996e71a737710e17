// Tests that a guest's writes and flushes allocate no memory while all replicas are in sync.
#include "tests/bench/allocations.hpp"
#include "tests/unit/disks/replication/rig.hpp"

namespace blixard::replication {
namespace {

TEST(replica_write, allocates_nothing_while_all_replicas_are_in_sync) {
  auto r = rig::running(3, 300'000);
  std::vector<action> actions;
  std::uint64_t before = 0;
  for (std::uint32_t n = 0; n < 20'000; ++n) {
    if (n == 1'000) before = bench::allocations();
    const auto op = n % 8;
    if (n % 5 == 0)
      r->flush(op, r.now());
    else
      r->write(op, {n * 7919ULL % 299'000, 3}, r.now());
    std::size_t answers = 0;
    for (r->take_actions(actions); !actions.empty(); r->take_actions(actions))
      for (const auto& a : actions) {
        if (a.what == kind::forward) r->answered(a.replica, a.op, r.now());
        if (a.what == kind::flush) r->flushed(a.replica, a.last_write, r.now());
        answers += a.what == kind::answer ? 1 : 0;
      }
    ASSERT_EQ(answers, 1U);
  }
  EXPECT_EQ(bench::allocations(), before);
}

}  // namespace
}  // namespace blixard::replication
