// Lists the followed VMs, and tries their failover (follow.hpp).
//
//   catalog ─► the manifests of new VMs ─► one dry run of all restores ─► nodes, and what fails
//
// The dry run has the commands of a real failover. VMs that have a node come first and must stay
// there, so that a new VM gets a node on which it can start beside them.
#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "messages/domain/standby.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "runtime/backups/archive/restore_plan.hpp"
#include "runtime/backups/layers/layer.hpp"
#include "runtime/backups/targets/catalog.hpp"
#include "runtime/backups/targets/follow.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"

namespace blixard::backups {
namespace {

/// Each takes two calls of restic. Another run follows at once if more are left.
constexpr int described_per_run_max = 32;
constexpr std::size_t placed_max_bytes =
    limits::value_max_bytes - 2 * standby_limits::manifest_bytes;
constexpr std::size_t misfit_width = 300;

class vm_placement : follow_context {
 public:
  explicit vm_placement(const follow_context& c) : follow_context(c) {
    for (const auto& row : work.followed) rows_[row.vm_id()] = row;
  }

  store::done run() {
    return list_stores(target, options)
        .and_then([this](const auto& stores) {
          describe_new_vms(match(stores));
          return try_failover();
        })
        .map([this] { report(); });
  }

 private:
  /// Updates the known rows, and returns the others. A VM's last repository is its current one.
  std::vector<pb::Cover> match(const std::vector<pb::BackupStore>& stores) {
    const auto cluster =
        work.policy.followed_cluster() != 0 ? work.policy.followed_cluster() : here.cluster;
    std::map<std::uint64_t, pb::Cover> fresh;
    std::set<std::uint64_t> listed;
    std::set<std::string> missing(work.policy.vms().begin(), work.policy.vms().end());
    for (const auto& one : stores) {
      if (one.cluster() != cluster || one.vm().empty()) continue;
      const auto id = hash_text(stem_of(one.path())) % followed_id_bit + followed_id_bit;
      if (!rows_.contains(id) && !follows_name(work.policy, one.vm())) continue;
      listed.insert(id);
      missing.erase(one.vm());
      auto& row = (rows_.contains(id) ? rows_ : fresh)[id];
      row.set_vm_id(id);
      row.set_tenant(one.tenant());
      row.set_vm(one.vm());
      row.set_store(one.path());
    }
    for (const auto& [id, row] : rows_)
      if (!listed.contains(id)) result.add_gone(id);
    if (!missing.empty())
      result.set_warning("the target has no backups of a VM called " + *missing.begin());
    std::vector<pb::Cover> out;
    out.reserve(fresh.size());
    for (auto& [id, row] : fresh) out.push_back(std::move(row));
    return out;
  }

  /// The order changes with each run, so that unusable repositories cannot hold up the others.
  void describe_new_vms(std::vector<pb::Cover> fresh) {
    std::ranges::sort(fresh, {}, [this](const pb::Cover& row) {
      return hash_text(std::to_string(work.run.id()) + row.store());
    });
    const auto known = rows_.size();
    for (int tried = 0; auto& row : fresh) {
      if (rows_.size() == standby_limits::vms_per_policy)
        return result.set_warning("it follows " + std::to_string(rows_.size()) +
                                  " VMs, the maximum, and leaves out the others");
      if (tried++ == described_per_run_max) return result.set_has_more(rows_.size() != known);
      const store from{target, row.store(), options};
      const auto backup = newest_good_backup(from);
      if (backup && backup->id().empty()) continue;
      auto text = backup.and_then([&](const auto& b) { return read_followed_manifest(from, b); });
      if (!text) {
        result.set_warning(row.store() + ": " + text.error().message);
        continue;
      }
      const auto about = mapped_manifest(*text, work.policy);
      auto& followed = *row.mutable_followed();
      followed.set_manifest(std::move(*text));
      followed.set_uuid(about.had.uuid());
      followed.set_is_disk(about.is_disk);
      followed.set_seen_ms(backup->taken_ms());
      rows_[row.vm_id()] = row;
    }
  }

  /// Keeps the command for a network if it works. Usually the network exists if it does not.
  void try_network(const pb::Network& network) {
    if (network.name() == default_network || networks_.size() == standby_limits::mapped_names ||
        !networks_.insert(network.name()).second)
      return;
    auto with = trial_;
    with.mutable_trials()->add_commands(archive::network_command_of(network).SerializeAsString());
    if (here.look_up(with, options.should_continue).error() == 0) trial_ = std::move(with);
  }

  tl::expected<pb::Command, error> restore_of(const pb::Cover& row) {
    auto about = mapped_manifest(row.followed().manifest(), work.policy);
    for (const auto& network : about.networks) try_network(network);
    pb::BackupFetch wanted;
    wanted.set_tenant(row.tenant());
    wanted.set_vm(row.vm());
    wanted.set_store(row.store());
    wanted.mutable_restore()->set_stopped(!about.was_running || row.followed().is_outdated());
    return archive::restore_command_of(about, wanted).map([&](pb::BackupReturn restore) {
      restore.set_adopts(true);
      if (const auto node = row.followed().node()) restore.mutable_copy()->set_node(node);
      pb::Command out;
      *out.mutable_backup_return() = std::move(restore);
      return out;
    });
  }

  static void take_answer(const pb::Answer& tried, pb::FollowedVm& to) {
    const auto disks = archive::disks_in(tried);
    if (to.node() == 0 && !disks.empty() && !disks[0].copies().empty())
      to.set_node(disks[0].copies(0).node());
    const auto why =
        tried.error() != 0 ? tried.message() + (tried.hint().empty() ? "" : ": ") + tried.hint()
        : tried.has_vm() && tried.vm().phase() == pb::PHASE_PENDING
            ? "VM '" + tried.vm().spec().name() + "' could not start on the node that has its copy"
            : "";
    to.set_misfit(abridged(why, misfit_width));
  }

  store::done try_failover() {
    std::map<std::string, pb::Cover*> by_name;  // a failover takes the newest
    for (auto& [id, row] : rows_) {
      row.mutable_followed()->clear_misfit();
      if (row.followed().is_outdated() && row.followed().copies() == 0) continue;
      auto& newest = by_name[row.tenant() + "/" + row.vm()];
      if (newest == nullptr || newest->followed().seen_ms() < row.followed().seen_ms())
        newest = &row;
    }
    std::vector<pb::Cover*> order;
    order.reserve(by_name.size());
    for (const auto& [name, row] : by_name) order.push_back(row);
    std::ranges::stable_sort(order, {},
                             [](const auto* row) { return row->followed().node() == 0; });
    std::vector<std::pair<pb::Cover*, std::string>> restores;
    for (auto* row : order)
      if (const auto command = restore_of(*row))
        restores.emplace_back(row, command->SerializeAsString());
      else
        row->mutable_followed()->set_misfit(abridged(command.error().message, misfit_width));
    if (restores.empty()) return {};
    int at = trial_.trials().commands_size();
    for (const auto& [row, command] : restores) trial_.mutable_trials()->add_commands(command);
    const auto all = here.look_up(trial_, options.should_continue);
    if (all.trials().items_size() != trial_.trials().commands_size())
      return tl::unexpected(
          failure{make_error(errc::unavailable, "cannot try the failover: " + all.message())});
    for (const auto& [row, command] : restores)
      if (pb::Answer tried; tried.ParseFromString(all.trials().items(at++).answer()))
        take_answer(tried, *row->mutable_followed());
    return {};
  }

  /// The state has everything else about a known row.
  void report() {
    std::map<std::uint64_t, const pb::Cover*> known;
    for (const auto& row : work.followed) known[row.vm_id()] = &row;
    std::size_t bytes = 0;
    for (auto& [id, row] : rows_) {
      if (const auto* was = known[id]) {
        if (was->followed().node() != 0 && was->vm() == row.vm() && was->store() == row.store() &&
            was->followed().misfit() == row.followed().misfit())
          continue;
        row.mutable_followed()->clear_manifest();
      }
      if ((bytes += row.ByteSizeLong()) > placed_max_bytes) return;
      *result.add_placed() = row;
    }
  }

  std::map<std::uint64_t, pb::Cover> rows_;  // by vm_id
  std::set<std::string> networks_;           // those that have been tried
  pb::Query trial_;
};

}  // namespace

store::done place_followed_vms(const follow_context& c) { return vm_placement{c}.run(); }

tl::expected<pb::StoredBackup, failure> newest_good_backup(const store& from) {
  auto all = from.list();
  if (!all && all.error().cause == problem::no_store) return pb::StoredBackup{};
  return all.map([](const std::vector<pb::StoredBackup>& backups) {
    const auto newest = std::find_if(backups.rbegin(), backups.rend(),
                                     [](const auto& b) { return b.good() && !b.malformed(); });
    return newest == backups.rend() ? pb::StoredBackup{} : *newest;
  });
}

tl::expected<std::string, failure> read_followed_manifest(const store& from,
                                                          const pb::StoredBackup& backup) {
  const auto unusable = [](const std::string& why) {
    return tl::unexpected(failure{make_error(errc::invalid_state, why)});
  };
  if (!backup.has_layers())
    return unusable("its backups have the format of an earlier release; update that cluster");
  auto text = from.read(backup, layers_manifest_file, standby_limits::manifest_bytes);
  if (!text) return text;
  const auto parsed = archive::parse_manifest(*text, {});
  if (!parsed || !parsed->has_layers || parsed->files.size() > standby_limits::disks)
    return unusable("the manifest of its backup is damaged");
  return text;
}

archive::manifest mapped_manifest(const std::string& text, const pb::Policy& policy) {
  auto out = archive::parse_manifest(text, {}).value_or(archive::manifest{});
  archive::apply_mapping(mapping_of(policy), out);
  return out;
}

}  // namespace blixard::backups
