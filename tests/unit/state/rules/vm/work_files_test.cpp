// Tests that a process stays with the files in its working directory.
#include "runtime/state/core/vm_files.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

class work_files : public ::testing::Test, protected testing::fixture {
 protected:
  void start_at_level(std::uint32_t level, const std::string& more = {}) {
    for (const std::uint64_t id : {1U, 2U}) {
      auto node = node_of(id);
      node.set_level(level);
      register_node(node);
    }
    run(testing::from_text<pb::Command>("cluster_level { level: " + std::to_string(level) + " }"));
    ASSERT_EQ(sm.inventory()->level, level);
    create(testing::from_text<pb::VmSpec>(
               "name: 'worker' backend: BACKEND_PROCESS process { argv: 'true' } " + more),
           1);
    home_ = vm("worker").node();
    other_ = 3 - home_;
    report_files(false);
  }
  void report_files(bool has_files, pb::Phase phase = pb::PHASE_RUNNING) {
    auto one = vm_report_for("worker", phase);
    one.set_backend(pb::BACKEND_PROCESS);
    one.set_has_files(has_files);
    report(vm("worker").node(), one);
  }
  /// Returns the VM's node after its own has failed.
  std::uint64_t fail_over() {
    node_down(home_);
    place(vm("worker").id(), vm("worker").generation(), other_);
    return vm("worker").node();
  }
  pb::Answer migrate() {
    return run(testing::from_text<pb::Command>(
        "vm_move { name: 'worker' to: " + std::to_string(other_) + " }"));
  }

  std::uint64_t home_ = 0;
  std::uint64_t other_ = 0;
};

TEST_F(work_files, a_process_with_files_waits_for_its_node) {
  start_at_level(process_files_level);
  report_files(true);
  EXPECT_NE(testing::code_of(migrate()), errc::ok);
  EXPECT_EQ(fail_over(), 0U);
  auto returned = node_of(home_);
  returned.set_level(process_files_level);
  returned.set_incarnation(2);
  register_node(returned);
  EXPECT_EQ(vm("worker").node(), home_);
}

TEST_F(work_files, a_process_fails_over_once_its_files_are_gone) {
  start_at_level(process_files_level);
  report_files(true);
  report_files(false);
  EXPECT_EQ(fail_over(), other_);
}

TEST_F(work_files, a_process_that_writes_a_file_as_it_stops_does_not_migrate) {
  start_at_level(process_files_level);
  ASSERT_EQ(testing::code_of(migrate()), errc::ok);
  report_files(true, pb::PHASE_STOPPED);
  EXPECT_EQ(vm("worker").node(), home_);
  EXPECT_EQ(vm("worker").move_to(), 0U);
}

TEST_F(work_files, a_job_starts_again_without_its_files) {
  start_at_level(process_files_level, "on_exit: ON_EXIT_DELETE");
  report_files(true);
  EXPECT_EQ(fail_over(), other_);
}

TEST_F(work_files, an_old_log_replays_without_the_rule) {
  start_at_level(process_files_level - 1);
  report_files(true);
  EXPECT_EQ(fail_over(), other_);
}

}  // namespace
}  // namespace blixard::state
