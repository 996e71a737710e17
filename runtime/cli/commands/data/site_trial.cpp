// See site_trial.hpp.
#include "runtime/cli/commands/data/site_trial.hpp"

#include <algorithm>
#include <memory>
#include <tuple>
#include <utility>

#include "messages/limits.hpp"
#include "runtime/base/text/hash_text.hpp"

namespace blixard::cli {
namespace {

constexpr int trial_orders = 16;
/// An answer is larger than its command, and all must fit into one frame.
constexpr std::size_t trial_bytes_max = limits::frame_max_bytes / 4 * 3;
constexpr std::size_t trial_answer_bytes = 2 * limits::KiB;

std::uint64_t weight_of(const site_vm& vm, int order, const site_plan& plan) {
  std::uint64_t bytes = 0;
  for (const auto& file : vm.manifest.files) bytes += file.disk_bytes;
  if (order == 0) return bytes;
  if (order == 1) return vm.manifest.spec.memory_bytes();
  if (order == trial_orders - 1) return static_cast<std::uint64_t>(&plan.vms.back() - &vm);
  return bytes * (1 + hash_text(std::to_string(order) + vm.shown()) % 7);
}

}  // namespace

site_trial::site_trial(site_plan& plan) : plan_(plan) {
  for (const auto& [what, command] : plan.settings)
    if (!is_optional_setting(command)) settings_.push_back(command);
  std::size_t bytes = 0;
  for (auto& vm : plan.vms) {
    if (vm.result) continue;
    restore_trial trial{vm.fetch, vm};
    const auto command = trial.command();
    if (!command)
      vm.result = result_of(command.error());
    else if (bytes += command->ByteSizeLong() + trial_answer_bytes; bytes > trial_bytes_max)
      vm.result = result_of(make_error(errc::too_large, "one command cannot plan that many VMs",
                                       "run it again for the rest"));
    else
      items_.push_back({&vm, std::move(trial)});
  }
}

/// A stopped VM must not take the memory of one that runs, but its disks count like any others.
/// Likewise, a soft member of a group must not take the node of a strict one.
request site_trial::next_request(const request_context& c) {
  std::ranges::stable_sort(items_, std::greater{}, [this](const item& one) {
    return std::tuple{attempt_ % 2 == 0 || !one.vm->fetch.restore().stopped(),
                      attempt_ % 4 != 1 || !one.vm->is_soft(), weight_of(*one.vm, attempt_, plan_)};
  });
  auto commands = settings_;
  for (const auto& one : items_) commands.push_back(*one.trial.command());
  return dry_run_request(commands, c);
}

bool site_trial::take(const pb::TrialResults& results) {
  std::vector<command_result> all;
  std::size_t shortfall = 0;
  bool do_all_fit = true;
  for (auto at = static_cast<int>(settings_.size()); const auto& one : items_) {
    const auto& got = all.emplace_back(one.trial.result_of(results.items().at(at++)));
    const auto& vm = got.answer->vm();
    if (got.failure.code == errc::unplaceable ||
        (got.answer->has_vm() && vm.phase() == pb::PHASE_PENDING))
      do_all_fit = false;
    if (!vm.disks().empty() && std::cmp_less(vm.disks(0).copies_size(), vm.spec().copies()))
      ++shortfall;
    for (const auto& disk : got.answer->disks().items())
      if (std::cmp_less(disk.disk().copies_size(), disk.copies())) ++shortfall;
  }
  if (do_all_fit ? shortfall < best_shortfall_ : best_shortfall_ == SIZE_MAX) {
    if (do_all_fit) best_shortfall_ = shortfall;
    for (std::size_t i = 0; i < all.size(); ++i) items_[i].best = std::move(all[i]);
  }
  return ++attempt_ < trial_orders && best_shortfall_ != 0;
}

void site_trial::conclude(bool is_dry_run) {
  for (auto& [vm, trial, best] : items_) {
    // An interrupted run of this command may have finished it just now.
    vm->is_skipped = best.failure.code == errc::already_exists && !plan_.is_failback();
    if (best.failure.code == errc::already_exists && vm->is_disk())
      best.failure.hint = "delete the stale disk, or restore this one with --vm and --as";
    if (vm->is_skipped) plan_.add_note("skipped " + vm->shown() + ": " + best.failure.message);
    if (best.ok()) vm->fetch = trial.fetch_for(best);
    if (const auto why = plan_.why_stopped(*vm); best.ok() && is_dry_run && !why.empty())
      plan_.add_warning(vm->shown() + " would not start, because " + why);
    if (best.ok() && is_dry_run && vm->fetch.restore().redefines())
      plan_.add_note("would replace the disks and settings of " + vm->shown());
    if (!best.ok() || is_dry_run) vm->result = std::move(best);
  }
  items_.clear();
  std::erase_if(plan_.vms, [](const site_vm& vm) { return vm.is_skipped; });
}

}  // namespace blixard::cli
