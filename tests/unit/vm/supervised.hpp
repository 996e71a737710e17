// A test fixture that runs a supervisor with real guards and real processes in a temporary
// directory.
#pragma once

#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/supervisor.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm::test {

inline constexpr const char* forever = "echo up; while :; do sleep 1000 & wait $!; done";

class supervised : public ::testing::Test {
 protected:
  supervisor_options options(bool use_lease) {
    supervisor_options o;
    o.data_dir = dir_.path();
    o.guard_argv = {VM_TEST_HELPER, "guard"};
    o.backends = {backend_kind::process};
    o.use_lease = use_lease;
    o.on_report = [this](const pb::VmReport_One& r) { reports_.add(r); };
    return o;
  }
  void begin(supervisor_options o) {
    supervisor_ = std::make_unique<supervisor>(std::move(o));
    const auto started = supervisor_->start();
    ASSERT_TRUE(started) << started.error().message;
  }
  void begin() { begin(options(false)); }
  /// Starts the VM and returns its pid.
  std::uint64_t run(const std::shared_ptr<pb::Vm>& vm) {
    const auto from = reports_.size();
    supervisor_->set_desired(vm);
    return reports_.at(reports_.wait_phase(pb::PHASE_RUNNING, from)).pid();
  }
  /// Returns the console output of VM 1 as one line, without the lines that Blixard adds.
  std::string console() {
    std::string text;
    for (const auto& line : supervisor_->console(vm_id{1}, 100, "").lines)
      if (line.rfind("[blixard]", 0) != 0) text += (text.empty() ? "" : " ") + line;
    return text;
  }
  guard_state state_on_disk(std::uint64_t id) {
    const auto text = read_file(dir_ / ("vms/" + std::to_string(id) + "/state.json"));
    const auto state = text ? decode_state(*text) : tl::unexpected(text.error());
    return state ? *state : guard_state{};
  }
  void TearDown() override {
    if (supervisor_ == nullptr) return;
    // Check that no process is left running, and that no file remains once the kept files have been
    // removed.
    supervisor_->retain({}, false);
    ASSERT_TRUE(eventually([&] { return supervisor_->held().empty(); }));
    for (const auto* where : {"vms", "disks"})
      EXPECT_TRUE(eventually([&] {
        std::vector<std::string> ids;
        if (const auto kept = supervisor_->kept())
          for (const auto& file : kept->list) ids.push_back(file.id());
        supervisor_->remove_set_aside(ids);
        return std::filesystem::is_empty(dir_ / where);
      }));
    supervisor_.reset();
  }

  temp_dir dir_;
  recorder reports_;
  std::unique_ptr<supervisor> supervisor_;
};

}  // namespace blixard::vm::test
