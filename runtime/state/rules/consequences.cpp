// Finds the guests that a dry run stops and the data that it destroys.
//
// It compares the tables before and after, and does not look at the command, so no command can
// forget to report something. The time is proportional to the changes. A drain migrates its VMs
// only later, so a forecast says which of them will restart.
#include <algorithm>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>
#include "runtime/describe/consequence_limit.hpp"

#include "messages/domain/firmware.hpp"
#include "messages/domain/vm_stops.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/cluster/clock.hpp"
#include "runtime/state/rules/cluster/forecast.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/tables/dry_run.hpp"

namespace blixard::state {
namespace {

class state_comparison {
 public:
  state_comparison(const machine::tables& before, const machine::tables& after,
                   const pb::Who& caller)
      : before_(before),
        after_(after),
        caller_(before.permissions_of(caller)),
        names_(names_of(before.vms_and_nodes.inventory())) {}

  pb::Consequences run(const pb::Answer& answer) && {
    for_each_erased(
        std::get<trash_table>(after_.all), std::get<trash_table>(before_.all),
        [this](const pb::DeletedVm& added) { trashed_[added.vm().id()] = &added.vm().trashing(); });
    vm_tree::compare(old().vms(), now().vms(), [this](const vm_item* was, const vm_item* is) {
      if (was == nullptr) new_vms_.insert(is->vm->uuid());
      if (was != nullptr && (is == nullptr || is->vm != was->vm))
        compare_vm(*was->vm, is == nullptr ? nullptr : is->vm.get());
      return true;
    });
    node_tree::compare(old().inventory().nodes, now().inventory().nodes,
                       [this](const node_usage* was, const node_usage* is) {
                         if (was != nullptr && is != nullptr) compare_node(*was->info, *is->info);
                         return true;
                       });
    find_confirmed_time();
    find_maintenance();
    find_deleted_rows();
    for (const auto& disk : answer.rescue().disks())
      if (disk.source() == pb::Rescue::OLDER || disk.source() == pb::Rescue::NEWEST ||
          disk.source() == pb::Rescue::SHORTENED)
        destroys("Disk " + named(answer.vm().spec().tenant(), disk.name()) +
                 " loses what its replica on node " + names_(disk.node()) + " lacks.");
    shorten(out_);
    return std::move(out_);
  }

 private:
  [[nodiscard]] const fleet& old() const { return before_.vms_and_nodes; }
  [[nodiscard]] const fleet& now() const { return after_.vms_and_nodes; }

  [[nodiscard]] std::string named(std::string_view tenant, std::string_view name) const {
    tenant = tenant_or_default(tenant);
    if (!caller_.sees(tenant)) return "of another tenant";
    return (tenant == default_tenant ? "" : std::string{tenant} + "/") + std::string{name};
  }
  [[nodiscard]] std::string label(const pb::Vm& vm) const {
    return "VM " + named(vm.spec().tenant(), vm.spec().name());
  }
  [[nodiscard]] std::string label(const pb::Vm& vm, const pb::Disk& disk) const {
    return disk.name().empty() ? "The system disk of " + label(vm)
                               : "Disk " + named(vm.spec().tenant(), disk.name());
  }

  void destroys(std::string sentence) {
    if (losses_.insert(sentence).second) out_.add_destroys(std::move(sentence));
  }
  void stops(const pb::Vm& vm, const std::string& how) {
    if (!how.empty() && stopped_.insert(vm.id()).second) out_.add_stops(label(vm) + how + ".");
  }

  // ---------------------------------------------------------------- guests

  static bool is_meant_to_be_up(const pb::Vm& vm) {
    return vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
  }
  static bool is_in_guest_phase(const pb::Vm& vm) {
    return vm.phase() == pb::PHASE_STARTING || vm.phase() == pb::PHASE_RUNNING ||
           vm.phase() == pb::PHASE_PAUSED;
  }
  static bool keeps_running(const pb::Vm& vm) {
    return is_meant_to_be_up(vm) && is_in_guest_phase(vm);
  }

  /// A guest that its node has paused cannot shut down.
  [[nodiscard]] std::string cold_migration(const pb::Vm& vm, std::uint64_t to,
                                           const std::string& why) const {
    return (is_paused_by_node(vm) ? " is powered off" : " is shut down") +
           (", and boots on node " + names_(to)) + (why.empty() ? "" : ": " + why);
  }

  /// Returns the end of the sentence, or nothing if the guest is not interrupted.
  [[nodiscard]] std::string interruption(const pb::Vm& was, const pb::Vm* is) const {
    const bool is_ending = was.phase() == pb::PHASE_STOPPING || was.phase() == pb::PHASE_DELETING;
    if (is != nullptr && is->force_stop() && !is_meant_to_be_up(*is) &&
        (keeps_running(was) || (is_ending && !was.force_stop())))
      return " is powered off without a shutdown";
    if (!keeps_running(was)) return {};
    if (is != nullptr && should_be_suspended(*is)) return " is suspended";
    if (is == nullptr || is->desired() == pb::DESIRED_DELETED) return " stops";
    if (!is_meant_to_be_up(*is)) return " is shut down";
    if (is->move_to() != 0 && !is->moving().live() && (was.move_to() == 0 || was.moving().live()))
      return cold_migration(was, is->move_to(),
                            describe::sentence_for(is->moving().why(), limits::level, names_));
    if (is->restarts() != was.restarts() || !is_in_guest_phase(*is))
      return " is shut down and started again";
    const bool pauses = is->desired() == pb::DESIRED_PAUSED && was.desired() != is->desired();
    return pauses ? " is paused" : "";
  }

  template <class Ids>
  void find_cold_migrations(pb::WhatIf question, const Ids& ids) {
    std::vector<vm_ptr> vms;
    for (const auto id : ids)
      if (auto vm = old().vm(vm_id{id})) vms.push_back(std::move(vm));
    forecast future{old().inventory(), std::move(question), std::move(vms)};
    while (future.proceed()) continue;
    for (const auto& [fate, vm] : future.take())
      if (fate.what() == pb::Fate::MOVES && !fate.live() && keeps_running(*vm))
        stops(*vm, cold_migration(*vm, fate.to(), fate.note()));
  }

  void find_restarts_of_drain(std::uint64_t node, bool keeps_replicas) {
    pb::WhatIf question;
    question.add_drain(node);
    question.set_keep_replicas(keeps_replicas);
    find_cold_migrations(std::move(question), old().vms_on(node_id{node}));
  }

  void find_maintenance() {
    const auto* begun = running_maintenance(after_);
    if (begun == nullptr || !begun->allow_restarts() || running_maintenance(before_) != nullptr)
      return;
    old().inventory().nodes.for_each([&](const node_usage& n) {
      if (begun->nodes().empty() || std::ranges::contains(begun->nodes(), n.id.value()))
        find_restarts_of_drain(n.id.value(), true);
    });
  }

  void compare_node(const pb::Node& was, const pb::Node& is) {
    if (is.draining() && !was.draining() && !is.live_only())
      find_restarts_of_drain(is.id(), is.keeps_replicas());
    if (is.returning() && !was.returning() && !is.live_only()) {
      pb::WhatIf question;
      question.set_back(is.id());
      find_cold_migrations(std::move(question), was.drained());
    }
    if (is.removals_size() == was.removals_size()) return;
    for (const auto& files : was.kept())
      if (std::ranges::contains(is.removals(), files.id()) &&
          !std::ranges::contains(was.removals(), files.id()))
        destroys("The leftover files of VM " + named(files.tenant(), files.vm()) + " on node " +
                 names_(is.id()) + " are deleted permanently.");
  }

  // ---------------------------------------------------------------- data

  void find_confirmed_time() {
    if (held_ms(clock_of(before_)) > held_ms(clock_of(after_)))
      destroys("The cluster believes that it is " + format_utc(after_.time_ms) +
               " now, and deletes all that has expired by then.");
  }

  void compare_vm(const pb::Vm& was, const pb::Vm* is) {
    stops(was, interruption(was, is));
    if (is != nullptr && is->lifetime().expired() && !was.lifetime().expired())
      destroys(label(was) + " is deleted, because its TTL has expired.");
    const bool is_deleted = is == nullptr || is->desired() == pb::DESIRED_DELETED;
    if (is_suspended(was) && (is_deleted || (!is->has_suspension() && !is_in_guest_phase(*is))))
      destroys("The saved memory of " + label(was) + " is discarded.");
    if (is_deleted) return find_deleted_disks(was, is);
    for (const auto& disk : was.disks()) {
      const auto same = std::ranges::find(is->disks(), disk.name(), &pb::Disk::name);
      if (same == is->disks().end() || is_firmware(disk)) continue;
      if ((same->id() != disk.id() && now().detached_disk_of(disk.id()) == nullptr) ||
          same->rollback().index() > disk.rollback().index())
        destroys(label(was, disk) + " is overwritten.");
    }
    if (is->spec().new_tpm() && !was.spec().new_tpm())
      destroys("The TPM of " + label(was) + " loses its keys at the next start.");
    if (is->variables_index() != was.variables_index())
      destroys("The UEFI variables of " + label(was) + " are reset at the next start.");
  }

  void find_deleted_disks(const pb::Vm& was, const pb::Vm* is) {
    const bool was_deleted = was.desired() == pb::DESIRED_DELETED;
    for (const auto& disk : was.disks()) {
      if (!disk.image().empty() || is_firmware(disk)) continue;
      const pb::Trashing* trashing = nullptr;
      if (is != nullptr) {
        const auto same = std::ranges::find(is->disks(), disk.id(), &pb::Disk::id);
        if (same == is->disks().end() || disk_outlives_vm(*is, *same)) continue;
        if (is->has_trashing()) trashing = &is->trashing();
      } else if (now().detached_disk_of(disk.id()) != nullptr || now().owner_of(disk.id())) {
        continue;
      } else if (const auto row = trashed_.find(was.id()); row != trashed_.end()) {
        trashing = row->second;
      }
      if (trashing == nullptr && (!was_deleted || was.has_trashing()))
        destroys(label(was, disk) + " is deleted permanently.");
      else if (trashing != nullptr && !was_deleted)
        destroys(label(was, disk) + " goes to the trash, and is deleted after " +
                 format_duration_ms(std::uint64_t{trashing->seconds()} * 1000) + ".");
    }
  }

  template <class Table, class Visit>
  static void for_each_erased(const Table& before, const Table& after, const Visit& visit) {
    using item = Table::item;
    Table::tree::compare(before.items(), after.items(), [&](const item* was, const item* is) {
      if (was != nullptr && is == nullptr) visit(*was->message);
      return true;
    });
  }
  template <class Table, class Visit>
  void for_each_erased(const Visit& visit) {
    for_each_erased(std::get<Table>(before_.all), std::get<Table>(after_.all), visit);
  }

  void find_deleted_rows() {
    for_each_erased(old().detached_disks(), now().detached_disks(), [&](const pb::NamedDisk& row) {
      const auto tenant = std::string_view{row.key()}.substr(0, row.key().find('/'));
      if (!now().owner_of(row.disk().id()))
        destroys("Disk " + named(tenant, row.disk().name()) + " is deleted permanently.");
    });
    for_each_erased<trash_table>([&](const pb::DeletedVm& row) {
      if (!new_vms_.contains(row.vm().uuid()))
        destroys(label(row.vm()) + " is deleted from the trash permanently" +
                 (row.vm().disks().empty() ? "." : ", with its disks."));
    });
    for_each_erased<image_table>([&](const pb::Image& image) {
      const auto& tenant = image.has_source() ? image.source().tenant() : image.tenant();
      if (image.passing()) return;
      // The name of a snapshot may have its tenant already.
      destroys((image.has_source() ? "Snapshot " : "Image ") +
               (tenant.empty() ? image.name()
                               : named(tenant, image.name().substr(image.name().find('/') + 1))) +
               " is deleted permanently.");
    });
    std::size_t copies = 0;
    for_each_erased<copy_table>([&](const pb::StandbyCopy&) { ++copies; });
    if (copies != 0)
      destroys(std::to_string(copies) + (copies == 1 ? " standby copy is" : " standby copies are") +
               " deleted permanently.");
  }

  const machine::tables& before_;
  const machine::tables& after_;
  const permissions caller_;
  const describe::namer names_;
  pb::Consequences out_;
  std::map<std::uint64_t, const pb::Trashing*> trashed_;  // the VMs that are new in the trash
  std::set<std::string_view> new_vms_;                    // their UUIDs
  std::set<std::uint64_t> stopped_;
  std::set<std::string> losses_;
};

}  // namespace

pb::Consequences consequences_between(const machine::tables& before, const machine::tables& after,
                                      const pb::Who& caller, const pb::Answer& answer) {
  return state_comparison{before, after, caller}.run(answer);
}

}  // namespace blixard::state
