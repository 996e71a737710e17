// Which ends count that no supervisor has seen.
#include "runtime/vm/host/last_run.hpp"

#include "runtime/base/os/system.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

struct row {
  const char* what;
  ended_by by;
  bool stopping;
  std::uint64_t wanted;  // generation; the run's is 1
  pb::Phase phase;
  bool counts;
};

TEST(last_run, its_own_end_counts_as_long_as_nobody_has_asked_for_another_start) {
  const row rows[]{
      {"it crashed", ended_by::itself, false, 1, pb::PHASE_RUNNING, true},
      {"told to go on since", ended_by::itself, false, 2, pb::PHASE_RUNNING, true},
      {"told to start since", ended_by::itself, false, 2, pb::PHASE_SCHEDULED, false},
      {"ended by its host", ended_by::itself, true, 1, pb::PHASE_RUNNING, false},
      {"by the lease", ended_by::lease, false, 1, pb::PHASE_RUNNING, false},
      {"by us", ended_by::command, false, 1, pb::PHASE_RUNNING, false},
      {"by us, since it hung", ended_by::command, false, 1, pb::PHASE_FAILED, true},
      {"and started again since", ended_by::command, false, 2, pb::PHASE_FAILED, false},
  };
  launch_plan plan;
  plan.generation = 1;
  for (const auto& r : rows) {
    guard_state state;
    state.phase = guard_phase::exited;
    state.by = r.by;
    state.stopping = r.stopping;
    pb::Vm vm;
    vm.set_generation(r.wanted);
    vm.set_phase(r.phase);
    EXPECT_EQ(end_counts(plan, &state, vm), r.counts) << r.what;
  }
}

TEST(last_run, without_a_record_the_cluster_knows_whether_it_failed) {
  launch_plan plan;
  plan.generation = 1;
  pb::Vm vm;
  vm.set_generation(1);
  vm.set_phase(pb::PHASE_RUNNING);
  EXPECT_FALSE(end_counts(plan, nullptr, vm));
  vm.set_phase(pb::PHASE_FAILED);
  EXPECT_TRUE(end_counts(plan, nullptr, vm));
  const test::temp_dir dir;
  ASSERT_TRUE(write_file(dir / "console.log", "[blixard] start of x\nlast words\n", false));
  const auto end = how_it_ended(dir.path(), backend_kind::process);
  EXPECT_EQ(end.by, ended_by::itself);
  EXPECT_EQ(end.tail, "last words");
  EXPECT_EQ(end.reason, "its guard ended without a record (was it killed?)");
}

}  // namespace
}  // namespace blixard::vm
