// Shared helpers for the VM tests: builders for VM specs, and a recorder for the supervisor's
// reports.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "tests/unit/guard/support.hpp"

namespace blixard::vm::test {

/// Records the supervisor's reports in order, and lets a test wait for a matching report.
class recorder {
 public:
  void add(const pb::VmReport_One& r) {
    const std::scoped_lock hold{mutex_};
    reports_.push_back(r);
    changed_.notify_all();
  }
  /// Waits for a report at index `from` or later that satisfies the predicate. Returns that
  /// report's index plus one. On timeout, fails the test and returns 0.
  std::size_t wait(const std::function<bool(const pb::VmReport_One&)>& matches,
                   std::size_t from = 0) {
    std::unique_lock hold{mutex_};
    const auto deadline = std::chrono::steady_clock::now() + timeout;
    for (std::size_t at = from;;) {
      for (; at < reports_.size(); ++at)
        if (matches(reports_[at])) return at + 1;
      if (changed_.wait_until(hold, deadline) == std::cv_status::timeout) {
        ADD_FAILURE() << "no matching report; received:\n" << describe(from);
        return 0;
      }
    }
  }
  std::size_t wait_phase(pb::Phase phase, std::size_t from = 0) {
    return wait([&](const auto& r) { return r.phase() == phase && !r.gone(); }, from);
  }
  pb::VmReport_One at(std::size_t index_plus_one) {
    const std::scoped_lock hold{mutex_};
    return index_plus_one == 0 ? pb::VmReport_One{} : reports_.at(index_plus_one - 1);
  }
  std::size_t size() {
    const std::scoped_lock hold{mutex_};
    return reports_.size();
  }
  std::vector<pb::VmReport_One> all() {
    const std::scoped_lock hold{mutex_};
    return reports_;
  }

 private:
  std::string describe(std::size_t from) const {
    std::string text;
    for (std::size_t i = from; i < reports_.size(); ++i)
      text += reports_[i].ShortDebugString() + "\n";
    return text;
  }
  std::mutex mutex_;
  std::condition_variable changed_;
  std::vector<pb::VmReport_One> reports_;
};

/// Returns a process VM that runs `script` in a shell.
inline std::shared_ptr<pb::Vm> shell_vm(std::uint64_t id, const std::string& script,
                                        std::uint64_t generation = 1) {
  auto vm = std::make_shared<pb::Vm>();
  vm->set_id(id);
  vm->set_generation(generation);
  vm->mutable_spec()->set_name("vm" + std::to_string(id));
  vm->mutable_spec()->set_backend(pb::BACKEND_PROCESS);
  auto* process = vm->mutable_spec()->mutable_process();
  for (const auto* word : {"/bin/sh", "-c"}) process->add_argv(word);
  process->add_argv(script);
  return vm;
}

/// Returns a copy of `vm` with the next generation and with `change` applied.
inline std::shared_ptr<pb::Vm> with_change(const std::shared_ptr<pb::Vm>& vm,
                                           const std::function<void(pb::Vm&)>& change) {
  auto next = std::make_shared<pb::Vm>(*vm);
  next->set_generation(vm->generation() + 1);
  change(*next);
  return next;
}

}  // namespace blixard::vm::test
