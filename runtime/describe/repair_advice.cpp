#include "runtime/describe/repair_advice.hpp"

#include <algorithm>

#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"

namespace blixard::describe {

std::vector<pb::Advice> repair_advice(const damaged_disk& about, const namer& names) {
  const auto& judged = about.found.judged();
  const auto name_of = [&](std::uint64_t n) { return names ? names(n) : std::to_string(n); };
  const auto repair = [&](std::uint64_t from, bool needs_stop) {
    auto step = run_step({"disk", "verify", about.name, "--repair"});
    if (from != 0) {
      step.add_command("--from");
      step.add_command(name_of(from));
    }
    if (!needs_stop || about.running_vm.empty()) return advice_steps{step};
    return advice_steps{run_step({"vm", "stop", about.running_vm, "--wait"}), step,
                        run_step({"vm", "start", about.running_vm})};
  };
  // A replica that has joined since may have what was missing.
  const bool is_final = std::ranges::all_of(about.disk.copies(), [&](const auto& c) {
    return was_compared(about.found, c.node()) || !is_in_sync(c);
  });
  const bool is_alone = about.disk.copies_size() == 1;
  std::vector<pb::Advice> out;
  const bool needs_choice = is_final && judged.need_choice() + judged.lost() != 0;
  if (!needs_choice) out.push_back(advice_of(repair(0, judged.need_stop() != 0 || is_alone)));
  for (const auto& c : about.disk.copies())
    if (c.state() == pb::Disk::COPY_OUT && c.stamp() != 0 && !was_compared(about.found, c.node()))
      out.push_back(
          advice_of({manual_step(pb::Advice::START_NODE, c.node())},
                    "if node " + name_of(c.node()) + " is down, which may have a good version"));
  if (!needs_choice) return out;
  if (judged.lost() != 0)
    out.push_back(advice_of({inspect_step({"backup", "list"})}, "to find a good version"));
  for (const auto& c : about.disk.copies())
    if (is_in_sync(c) && std::ranges::count(about.unusable, c.node()) == 0)
      out.push_back(lossy_advice_of(repair(c.node(), c.node() != about.found.node() || is_alone),
                                    "to keep the data on node " + name_of(c.node())));
  return out;
}

}  // namespace blixard::describe
