// Tests which VM exits count towards the restart policy when no supervisor was running to observe
// them.
#include "runtime/vm/host/last_run.hpp"

#include "runtime/base/os/system.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

struct row {
  const char* what;
  ended_by by;
  bool stopping;
  std::uint64_t wanted;  // the desired generation; the run had generation 1
  pb::Phase phase;
  bool counts;
};

TEST(last_run, an_unrequested_exit_counts_unless_another_start_was_requested) {
  const row rows[]{
      {"crashed", ended_by::itself, false, 1, pb::PHASE_RUNNING, true},
      {"resume requested later", ended_by::itself, false, 2, pb::PHASE_RUNNING, true},
      {"start requested later", ended_by::itself, false, 2, pb::PHASE_SCHEDULED, false},
      {"stopped by a host shutdown", ended_by::itself, true, 1, pb::PHASE_RUNNING, false},
      {"killed for lack of a lease", ended_by::lease, false, 1, pb::PHASE_RUNNING, false},
      {"killed on command", ended_by::command, false, 1, pb::PHASE_RUNNING, false},
      {"killed because it hung", ended_by::command, false, 1, pb::PHASE_FAILED, true},
      {"killed, start requested later", ended_by::command, false, 2, pb::PHASE_FAILED, false},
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
    EXPECT_EQ(exit_applies(plan, &state, vm), r.counts) << r.what;
  }
}

TEST(last_run, without_a_guard_record_the_clusters_phase_decides_whether_the_exit_counts) {
  launch_plan plan;
  plan.generation = 1;
  pb::Vm vm;
  vm.set_generation(1);
  vm.set_phase(pb::PHASE_RUNNING);
  EXPECT_FALSE(exit_applies(plan, nullptr, vm));
  vm.set_phase(pb::PHASE_FAILED);
  EXPECT_TRUE(exit_applies(plan, nullptr, vm));
  const test::temp_dir dir;
  ASSERT_TRUE(write_file(dir / "console.log", "[blixard] start of x\nlast words\n", false));
  const auto end = read_exit_info(dir.path(), backend_kind::process);
  EXPECT_EQ(end.by, ended_by::itself);
  EXPECT_EQ(end.tail, "last output: last words");
  EXPECT_EQ(end.reason, "its guard exited without recording a result (was it killed?)");
}

TEST(last_run, the_warning_about_a_nics_hub_hides_neither_errors_nor_the_console) {
  const test::temp_dir dir;
  const std::string warning = "qemu-system-x86_64: warning: hub 1 with no nics\n";
  ASSERT_TRUE(write_file(dir / "console.log", "[blixard] start of x\nlast words\n", false));
  ASSERT_TRUE(write_file(dir / "stderr.log", warning, false));
  EXPECT_EQ(read_exit_info(dir.path(), backend_kind::qemu).tail, "last output: last words");
  ASSERT_TRUE(write_file(dir / "stderr.log", warning + "out of memory\n", false));
  EXPECT_EQ(read_exit_info(dir.path(), backend_kind::qemu).tail, "out of memory");
}

}  // namespace
}  // namespace blixard::vm
