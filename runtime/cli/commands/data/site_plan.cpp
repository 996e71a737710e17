// See site_plan.hpp.
#include "runtime/cli/commands/data/site_plan.hpp"

#include <algorithm>
#include <cstddef>
#include <ranges>
#include <tuple>

#include "messages/domain/alerts.hpp"
#include "messages/domain/firewall_rules.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/labels.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/saved_state.hpp"
#include "messages/domain/standby.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/generation.hpp"
#include "runtime/backups/archive/restore_plan.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/target_request.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

constexpr std::size_t skipped_manifests_max = 8;

bool has_same_addresses(const pb::Network& a, const pb::Network& b) {
  return a.subnet() == b.subnet() && a.bridge() == b.bridge() && a.vlan() == b.vlan();
}

bool has_same_firewall(const pb::Network& a, const pb::Network& b) {
  return has_firewall(a) == has_firewall(b) && policy_of(a, false) == policy_of(b, false) &&
         policy_of(a, true) == policy_of(b, true);
}

/// Keeps the order, except that the strict members of a group move ahead of its first soft one.
std::vector<site_vm> with_strict_members_first(std::vector<site_vm> vms) {
  const auto group_of = [](const site_vm& vm) {
    return std::pair{vm.tenant, vm.manifest.spec.placement().anti_affinity_group()};
  };
  std::map<std::pair<std::string, std::string>, std::size_t> first_soft;
  std::vector<std::tuple<std::size_t, bool, std::size_t>> places;  // new one, is soft, old one
  for (std::size_t at = 0; at < vms.size(); ++at) {
    const auto group = group_of(vms[at]);
    const bool is_soft = vms[at].is_soft();
    if (is_soft && !group.second.empty()) first_soft.try_emplace(group, at);
    const auto soft = first_soft.find(group);
    places.emplace_back(is_soft || soft == first_soft.end() ? at : soft->second, is_soft, at);
  }
  std::ranges::sort(places);
  std::vector<site_vm> out;
  out.reserve(vms.size());
  for (const auto& place : places) out.push_back(std::move(vms[std::get<2>(place)]));
  return out;
}

}  // namespace

std::string site_vm::shown() const { return shown_name(tenant, disk.empty() ? name : disk); }

std::uint32_t site_vm::priority() const {
  return manifest.spec.has_priority() ? manifest.spec.priority() : default_priority;
}

site_plan::site_plan(invocation inv, pb::BackupTarget target)
    : inv_(std::move(inv)), target_(std::move(target)), choice_(*backup_choice_of(inv_)) {
  (void)build::add_constraints(inv_, "--label", labels_);
}

void site_plan::add_note(const std::string& text) {
  notes += (notes.empty() ? "" : "\n") + printable(text);
}

void site_plan::add_warning(const std::string& text) {
  add_note(text);
  warnings.push_back(text);
}

// ---------------------------------------------------------------- what is missing

bool site_plan::has_lost_disks(const pb::Vm& vm) const {
  const auto is_usable = [this](const auto& c) {
    return holds_the_data(c) && is_up_.contains(c.node()) && is_up_.at(c.node()) &&
           c.file() != pb::FILE_MISSING && c.usability() != pb::Disk::POOL_UNAVAILABLE;
  };
  const auto is_lost = [&](const pb::Disk& d) {
    return std::ranges::none_of(d.copies(), is_usable);
  };
  return !vm.disks().empty() && !vm.disks(0).copies().empty() &&
         (std::ranges::any_of(vm.disks(), is_lost) || is_left_behind(vm));
}

void site_plan::add_problems(const pb::ProblemList& problems) {
  for (const auto& one : problems.items())
    if (one.kind() == alert_kinds::restore_unfinished.name && !one.tenant().empty())
      unrestored_.insert(shown_name(one.tenant(), one.name()));
}

/// A VM without data has no backup whose restore would unpin it.
void site_plan::unpin_if_host_is_gone(const pb::Vm& vm) {
  const auto& spec = vm.spec();
  const auto node = spec.placement().node();
  const bool is_selected = inv_.value("--tenant").value_or(spec.tenant()) == spec.tenant() &&
                           satisfies(spec.labels(), labels_);
  const bool has_data = !vm.disks().empty() && !vm.disks(0).copies().empty();
  if (!saved_ || !saved_->are_hosts_gone() || node == 0 || is_up_.contains(node) || has_data ||
      !is_selected)
    return;
  pb::Command c;
  auto& set = *c.mutable_vm_set();
  set.set_tenant(spec.tenant());
  set.set_name(spec.name());
  set.add_placement(pb::Placement::kNodeFieldNumber);
  settings.emplace_back("VM " + shown_name(spec) + " on any node (it was pinned to node " +
                            std::to_string(node) + ")",
                        c);
}

void site_plan::add_existing(const pb::Vm& vm) {
  unpin_if_host_is_gone(vm);
  auto& known = existing_[shown_name(vm.spec())];
  known.id = vm.id();
  known.restored_ms = vm.restored_ms();
  known.shown = shown_name(vm.spec());
  known.tenant = vm.spec().tenant();
  known.labels = vm.spec().labels();
  known.should_run = vm.desired() != pb::DESIRED_STOPPED || vm.has_after_power_on();
  known.is_former = saved_ && is_left_behind(vm);
  known.has_lost_disks = known.is_former || has_lost_disks(vm);
  for (const auto& disk : vm.disks()) {
    known.disks.insert(disk.name());
    if (known.is_former) unrestored_.insert(shown_name(known.tenant, disk.name()));
  }
  if (!vm.uuid().empty()) names_[known.tenant + "/" + vm.uuid()] = shown_name(vm.spec());
  if (!known.has_lost_disks) identities_[known.tenant + "/" + identity_of(vm)] = known.shown;
}

pb::StoreErrand site_plan::listing_for(const site_vm* vm) const {
  pb::StoreErrand out;
  if (!target_.url().empty()) *out.mutable_target() = target_;
  auto& list = *out.mutable_list() = choice_;
  list.set_newest(vm != nullptr);
  if (vm != nullptr) {
    list.set_checks_target(is_failback() && choice_.before_ms() == 0);
    list.set_vm(vm->name);
    list.set_cluster(vm->cluster);
  }
  list.set_tenant(vm != nullptr ? vm->tenant : inv_.value("--tenant").value_or(""));
  return out;
}

bool site_plan::add_stores(const pb::StoreReport& report) {
  for (const auto& note : report.notes()) add_warning(note);
  std::map<std::string, site_vm> found;
  std::set<std::string> ours;
  for (const auto& store : report.stores()) {
    if (store.vm().empty() || !hex_digits(store.cluster()).starts_with(choice_.cluster())) continue;
    auto& vm = found[shown_name(store.tenant(), store.vm())];
    vm.tenant = store.tenant();
    vm.name = store.vm();
    if (store.is_ours()) ours.insert(vm.shown());
    // Another cluster on the same target may have a VM with that name.
    if (saved_ && store.cluster() == saved_->cluster()) vm.cluster = hex_digits(store.cluster());
  }
  name_list kept;
  name_list lost;
  std::size_t skipped = 0;
  for (auto& [name, vm] : found) {
    if (vm.cluster.empty() || ours.contains(name)) vm.cluster = choice_.cluster();
    if (const auto known = existing_.find(name); known != existing_.end()) {
      vm.replaces = is_failback() || (known->second.has_lost_disks && inv_.has("--replace"));
      vm.is_skipped = !vm.replaces;
      if (vm.is_skipped) (known->second.has_lost_disks ? lost : kept).add(name);
    }
    const bool may_have_wanted_disk = saved_ && !unrestored_.empty();
    if (!vm.is_skipped || may_have_wanted_disk || ++skipped <= skipped_manifests_max)
      vms.push_back(std::move(vm));
  }
  name_list stale;
  for (const auto& [name, known] : existing_)
    if (is_failback() && !known.should_run && !found.contains(name)) stale.add(name);
  if (!stale.empty() && inv_.has("--all") && !inv_.has("--tenant"))
    add_warning("not replaced, because the other site has no backups of them: " + stale.text());
  if (!kept.empty()) add_note("skipped, because they exist: " + kept.text());
  if (!lost.empty())
    add_warning("skipped, although no node with their disks is up: " + lost.text() +
                "; --replace --accept-loss restores them");
  return !found.empty();
}

void site_plan::add_manifest(site_vm& vm, const command_result& listed) {
  auto chosen = chosen_backup::of(listed);
  if (!chosen) {
    vm.result = result_of(chosen.error());
    if (choice_.before_ms() == 0 || chosen.error().code != errc::not_found || vm.replaces) return;
    if (!std::exchange(vm.is_skipped, true))
      add_note("skipped " + vm.shown() + ": it has no backup from before that time");
    return;
  }
  static_cast<chosen_backup&>(vm) = std::move(*chosen);
  vm.should_run = vm.manifest.was_running || inv_.has("--start");
  for (const auto& file : vm.manifest.files)
    if (is_dns_label(file.disk)) vm.disks.insert(file.disk);
  newest_ms_ = std::max(newest_ms_, credible_time_of(vm.backup));
}

/// --others-are-off speaks only for the hosts of the saved state. Its VMs and disks may also have
/// their last backup from an earlier cluster, or from a standby.
bool site_plan::is_of_another_site(const site_vm& vm) const {
  const auto cluster = vm.backup.store().cluster();
  if (!saved_ || !saved_->are_hosts_gone() || saved_->cluster() == 0 ||
      cluster == saved_->cluster() || vm.result || vm.backup.store().is_ours() ||
      !choice_.cluster().empty())
    return false;
  if (!vm.is_disk()) return !names_.contains(vm.tenant + "/" + vm.manifest.had.uuid());
  return !unrestored_.contains(vm.shown()) ||
         !are_related_clusters(cluster_id{cluster}, cluster_id{saved_->cluster()});
}

bool site_plan::is_newer(const site_vm& vm) const {
  return saved_ && is_newer_than(*saved_, vm.backup);
}

/// Revisions are log indexes, so those in such a backup can be compared with the state's.
bool site_plan::continues_saved_state(const site_vm& vm) const {
  return is_newer(vm) && vm.backup.store().cluster() == saved_->cluster();
}

/// A state from after --before may already lack what an intruder has deleted.
bool site_plan::was_deleted(const site_vm& vm, const std::string& id) const {
  return saved_ && (choice_.before_ms() == 0 || choice_.before_ms() >= saved_->time_ms()) &&
         was_deleted_before(*saved_, vm.backup, id);
}

void site_plan::claim(site_vm& vm, existing_vm& known) const {
  known.is_claimed = true;
  vm.replaces = false;
  vm.former.emplace().set_vm(known.id);
  vm.former_name = known.shown;
  vm.former->set_redefines(is_newer(vm));
  if (is_newer(vm)) return;
  vm.should_run = known.should_run;
  std::erase_if(vm.disks, [&](const std::string& disk) { return !known.disks.contains(disk); });
}

void site_plan::match_for_failback(site_vm& vm) {
  const auto same = names_.find(vm.tenant + "/" + vm.manifest.had.uuid());
  const auto reject = [&vm](const std::string& why, const std::string& hint) {
    vm.result = result_of(make_error(errc::invalid_state, why, hint));
  };
  if (same != names_.end() && same->second != vm.shown())
    return reject("it is called " + same->second + " here",
                  "give it the same name: see `help vm rename`");
  if (vm.backup.store().is_ours())
    return reject("its backup is this cluster's own", "--cluster needs the other site's id");
  if (choice_.before_ms() != 0) return;
  // The site that took the VM over last has its current data. The date of the backup does not
  // tell, because the other site may go on backing up its stale VM after a failback.
  const auto taken_over_ms =
      vm.manifest.restored_ms != 0 ? vm.manifest.restored_ms : credible_time_of(vm.backup);
  if (same != names_.end() && existing_.at(same->second).restored_ms > taken_over_ms) {
    vm.is_skipped = true;
    return add_note("skipped " + vm.shown() +
                    ": it has been restored here since the other site took it over");
  }
  if (is_outdated(vm)) {
    vm.is_skipped = true;
    return add_warning("skipped " + vm.shown() + ": its backups ended long before the others");
  }
  if (!vm.backup.stopped() || (vm.manifest.was_running && !vm.is_disk()))
    return reject("its backup was taken while it ran or was suspended, so it may lack writes",
                  "stop it there, back it up and follow again; --before TIME accepts the loss");
  if (!vm.newer.empty()) reject(std::exchange(vm.newer, {}), "--before TIME accepts the older one");
}

/// The UUID counts before the name, because a VM may have been renamed. Precondition: the newest
/// backup comes first.
void site_plan::match_existing() {
  name_list deleted;
  for (auto& vm : vms) {
    if (vm.result || vm.is_skipped) continue;
    const auto& uuid = vm.manifest.had.uuid();
    if (is_failback()) {
      match_for_failback(vm);
    } else if (const auto same = names_.find(vm.tenant + "/" + uuid); same != names_.end()) {
      auto& known = existing_.at(same->second);
      if (known.is_former && !known.is_claimed) claim(vm, known);
      vm.is_skipped = !vm.former && (same->second != vm.shown() || known.is_claimed);
      if (vm.is_skipped) add_note("skipped " + vm.shown() + ": it exists as " + same->second);
    } else if (was_deleted(vm, vm.is_disk() ? vm.tenant + "/" + vm.name : uuid)) {
      deleted.add(vm.shown());
      vm.is_skipped = true;
    }
  }
  for (auto& vm : vms) {
    if (vm.result || vm.is_skipped || !vm.replaces) continue;
    if (auto& known = existing_.at(vm.shown()); known.is_claimed)
      vm.replaces = false;  // the other VM gives up the name
    else if (known.is_former && !vm.is_disk() && vm.backup.store().cluster() == saved_->cluster())
      claim(vm, known);
  }
  if (!deleted.empty())
    add_warning("skipped, because they had been deleted when the state was saved: " +
                deleted.text() + "; --vm restores one");
}

/// The catalog may list a VM under several names, for example if it was renamed after a failover.
/// Precondition: the newest backup comes first.
void site_plan::skip_former_names() {
  for (auto& vm : vms) {
    const auto& identity = identity_of(vm.manifest.had);
    if (vm.result || vm.is_skipped || vm.is_disk() || identity.empty()) continue;
    const auto [same, is_new] = identities_.emplace(vm.tenant + "/" + identity, vm.shown());
    vm.is_skipped = !is_new && !vm.replaces && !vm.former;
    if (vm.is_skipped) add_note("skipped " + vm.shown() + ": it is the same VM as " + same->second);
  }
}

/// A disk that has left its VM since that was backed up comes from the VM's backup.
void site_plan::add_detached_disks() {
  std::vector<site_vm> more;
  for (const auto& vm : vms)
    for (const auto& file : vm.manifest.files) {
      const bool has_left = vm.is_skipped
                                ? saved_ && unrestored_.contains(shown_name(vm.tenant, file.disk))
                                : vm.former && !vm.disks.contains(file.disk);
      if (!has_left || !is_dns_label(file.disk) || was_deleted(vm, vm.tenant + "/" + file.disk))
        continue;
      auto& one = more.emplace_back(vm);
      one.disk = file.disk;
      one.disks.clear();
      one.is_skipped = one.replaces = one.should_run = false;
    }
  vms.insert(vms.end(), more.begin(), more.end());
  for (auto& vm : vms)
    if (vm.is_disk() && saved_) vm.former.emplace().set_redefines(is_newer(vm));
}

/// A disk can be in several backups. If a VM's is the newest, the disk has been attached since.
void site_plan::resolve_disk_names() {
  std::ranges::stable_sort(vms, std::greater{},
                           [](const site_vm& vm) { return vm.backup.taken_ms(); });
  std::set<std::string> attached;  // by shown name
  std::set<std::string> detached;
  for (auto& vm : vms) {
    for (const auto& disk : vm.disks) attached.insert(shown_name(vm.tenant, disk));
    vm.is_skipped =
        vm.is_disk() && (attached.contains(vm.shown()) || !detached.insert(vm.shown()).second);
  }
  std::erase_if(vms, [](const site_vm& vm) { return vm.is_skipped; });
  for (auto& vm : vms)
    if (vm.is_disk() && attached.contains(vm.shown())) {
      vm.new_name = derived_name(vm.disk.empty() ? vm.name : vm.disk, "detached");
      add_warning("disk " + vm.shown() +
                  " is also in an older backup of a VM, so its newest version is called " +
                  vm.new_name);
    }
}

void site_plan::select(std::int64_t now_ms) {
  name_list foreign;
  std::erase_if(vms, [&](const site_vm& vm) {
    if (is_of_another_site(vm) && !vm.is_skipped) foreign.add(vm.shown());
    return is_of_another_site(vm);
  });
  if (!foreign.empty())
    add_warning("skipped, because their backups are of another cluster: " + foreign.text() +
                "; --cluster ID selects one");
  std::erase_if(vms, [this](const site_vm& vm) {
    return !vm.result && !satisfies(vm.manifest.spec.labels(), labels_);
  });
  std::ranges::stable_sort(vms, std::greater{},
                           [](const site_vm& vm) { return vm.backup.taken_ms(); });
  match_existing();
  skip_former_names();
  add_detached_disks();
  std::erase_if(vms, [](const site_vm& vm) { return vm.is_skipped; });
  resolve_disk_names();
  // This cluster would have gone on backing up a VM that had not been deleted.
  if (std::ranges::any_of(vms, [](const site_vm& vm) { return vm.backup.store().is_ours(); }))
    newest_ms_ = std::max(
        newest_ms_, choice_.before_ms() != 0 ? std::min(choice_.before_ms(), now_ms) : now_ms);
  for (const auto& vm : vms)
    if (!vm.newer.empty()) add_warning(vm.shown() + ": " + vm.newer);
}

// ---------------------------------------------------------------- networks, rules and services

/// A VM that keeps its settings has its networks and rules already.
bool site_plan::brings_settings(const site_vm& vm) const {
  return (!vm.replaces || is_failback()) && !vm.result && vm.disk.empty() &&
         (!vm.former || vm.former->redefines());
}

/// A VM that the former cluster has left behind is part of what is being restored. Each backup has
/// all rules of its tenant, so the answers are remembered.
template <class Selector>
bool site_plan::selects_existing(const std::string& tenant, const Selector& selector) {
  if (is_failback()) return false;
  std::vector key{tenant};
  for (const auto& part : selector) key.push_back(part.SerializeAsString());
  const auto [known, is_new] = selections_.try_emplace(std::move(key));
  if (is_new)
    known->second = std::ranges::any_of(existing_ | std::views::values, [&](const existing_vm& vm) {
      return !vm.is_former && vm.tenant == tenant && satisfies(vm.labels, selector);
    });
  return known->second;
}

/// A network is taken from the newest backup that has it. The default network is changed only in
/// an empty cluster, and only if nobody has chosen its subnet.
void site_plan::add_networks(const pb::NetworkItems& present) {
  std::set<std::string> seen;
  for (const auto& network : present.items())
    if (is_lan(network)) lans_.insert(network.name());
  for (const auto& vm : vms)
    for (const auto& network : vm.manifest.networks) {
      if (is_lan(network)) lans_.insert(network.name());
      if (!brings_settings(vm) || !seen.insert(network.name()).second) continue;
      const auto known = std::ranges::find(present.items(), network.name(), &pb::Network::name);
      const bool exists = known != present.items().end();
      if (exists && has_same_addresses(*known, network) && has_same_firewall(*known, network))
        continue;
      if (!exists || (network.name() == default_network && existing_.empty() &&
                      known->subnet() == default_subnet))
        settings.emplace_back(
            "network " + network.name() + (is_lan(network) ? " on bridge " + network.bridge() : ""),
            archive::network_command_of(network));
      else
        add_warning("network " + network.name() +
                    " exists with other addresses or policies than in the backups");
    }
}

/// Returns false if another rule has the name, or if the rule would affect an existing VM. But if
/// the former cluster has added or replaced the rule since it saved its state, that is repeated
/// here.
bool site_plan::plan_rule(const site_vm& vm, const pb::Rule& rule) {
  const auto known = rules_.find(key_of_rule(rule));
  if (known != rules_.end() && effect_of(known->second) == effect_of(rule)) return true;
  if (continues_saved_state(vm)) {
    const auto newest =
        std::max(saved_->index(), known == rules_.end() ? 0 : known->second.meta().revision());
    if (rule.meta().revision() <= newest) return true;  // it was changed later
  } else if (known != rules_.end() || selects_existing(rule.to_tenant(), rule.to())) {
    return false;
  }
  if (known != rules_.end()) {
    auto& deletion = settings.emplace_back("rule " + rule.name(), pb::Command{}).second;
    deletion.set_rule_delete(rule.name());
    deletion.set_tenant(rule.to_tenant());
  }
  add_rule(rule);
  *settings.emplace_back("rule " + rule.name(), pb::Command{}).second.mutable_rule_create() = rule;
  return true;
}

/// Leaves out a service that would select existing VMs, or whose address another cluster may hold.
void site_plan::plan_services() {
  std::set<std::string> seen;
  for (const auto& vm : vms)
    for (const auto& service : vm.manifest.services) {
      if (!brings_settings(vm) || is_outdated(vm) || !seen.insert(service.key()).second) continue;
      if (continues_saved_state(vm) ? service.meta().revision() <= saved_->index()
                                    : selects_existing(service.tenant(), service.selector()))
        continue;
      const auto what = "service " + shown_name(service.tenant(), service.name());
      const auto& copy = vm.backup.copy();
      const bool is_accepted = !copy.is_foreign() || inv_.has(accept_host_flag.name) ||
                               std::ranges::count(copy.mapping().networks(), service.network(),
                                                  &pb::NameMapping::Pair::to) != 0;
      if (!is_accepted && lans_.contains(service.network()))
        add_warning(
            what +
            " is not restored: it would take an address on a LAN, and needs --accept-host-access");
      else if (!service.address().empty() && may_run_elsewhere(vm))
        add_warning(what + " is not restored: another cluster may hold its address");
      else
        *settings.emplace_back(what, pb::Command{}).second.mutable_service_create() = service;
    }
}

// ---------------------------------------------------------------- the VMs

bool site_plan::is_outdated(const site_vm& vm) const {
  return !vm.former && newest_ms_ - credible_time_of(vm.backup) > outdated_after_ms;
}

bool site_plan::may_run_elsewhere(const site_vm& vm) const {
  return !vm.backup.store().is_ours() && !inv_.has("--others-are-off") &&
         !(is_failback() && vm.backup.stopped() && choice_.before_ms() == 0);
}

std::string site_plan::why_stopped(const site_vm& vm) const {
  if (!vm.should_run || inv_.has("--stopped")) return {};
  if (may_run_elsewhere(vm))
    return "it may still run in cluster " + hex_digits(vm.backup.store().cluster());
  if (!vm.missing_rule.empty())
    return "its rule " + vm.missing_rule +
           " was not restored: that name is taken, or the rule would affect existing VMs";
  return is_outdated(vm) ? "it may have been deleted long ago" : "";
}

/// An outdated backup gives no rules, because they may have been deleted since.
void site_plan::finish() {
  for (auto& vm : vms)
    for (const auto& rule : vm.manifest.rules)
      if (brings_settings(vm) && !is_outdated(vm) && !plan_rule(vm, rule))
        vm.missing_rule = rule.name();
  plan_services();
  std::ranges::stable_sort(vms, std::greater{}, &site_vm::priority);
  vms = with_strict_members_first(std::move(vms));
  for (auto& vm : vms) {
    vm.fetch.set_tenant(vm.tenant);
    vm.fetch.set_vm(vm.name);
    vm.fetch.set_store(vm.backup.store().path());
    if (!target_.url().empty()) *vm.fetch.mutable_from() = target_;
    auto& options = *vm.fetch.mutable_restore();
    options.set_stopped(inv_.has("--stopped") || !vm.should_run || !why_stopped(vm).empty());
    options.set_name(vm.new_name);
    options.set_disk(vm.disk);
    options.set_pool(inv_.value("--pool").value_or(""));
    options.set_no_publish(inv_.has("--no-publish"));
    options.set_replace(vm.replaces);
    options.set_accept_loss(vm.replaces && !is_failback());
    options.set_redefines(vm.replaces && is_failback());
    options.set_accepts_host(inv_.has(accept_host_flag.name));
    if (continues_saved_state(vm) && !vm.replaces) options.mutable_former()->set_redefines(true);
    if (vm.former) *options.mutable_former() = *vm.former;
  }
}

}  // namespace blixard::cli
