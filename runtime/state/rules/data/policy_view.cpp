// See policy_view.hpp.
#include "runtime/state/rules/data/policy_view.hpp"

#include <algorithm>

#include "messages/domain/firewall_rules.hpp"
#include "messages/domain/labels.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/network/services.hpp"
#include "runtime/state/rules/standby/standby.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

policy_view machine::policies() const noexcept { return policy_view{*t_}; }

const pb::Run* policy_view::run_on(node_id node) const {
  return std::get<run_table>(t_.all).find(task_key(node.value()));
}

bool policy_view::is_cancelled(const pb::Run& run) const {
  const auto* task = std::get<task_table>(t_.all).find(task_key(run.id()));
  return run.cancelled() || (task != nullptr && task->cancelled());
}

const pb::BackupTarget* policy_view::target(const pb::Run& run) const {
  const auto& all = std::get<target_table>(t_.all);
  const auto* policy = std::get<policy_table>(t_.all).find(policy_key_of(run));
  return policy != nullptr && is_following(*policy) ? target_of_policy(all, *policy)
                                                    : all.find(run.url());
}

std::vector<pb::BackupTarget> policy_view::targets() const {
  std::vector<pb::BackupTarget> out;
  std::get<target_table>(t_.all).items().for_each([&](const target_table::item& i) {
    if (!is_own_secrets_key(i.message->url())) out.push_back(*i.message);
  });
  return out;
}

hash128 policy_view::targets_stamp() const noexcept { return std::get<target_table>(t_.all).sum(); }

std::vector<pb::Network> policy_view::networks_of(const pb::Vm& vm) const {
  std::vector<pb::Network> out;
  const auto services = services_of(vm);
  std::get<network_table>(t_.all).items().for_each([&](const network_table::item& i) {
    const auto& name = i.message->name();
    if (is_on_network(vm, name) || std::ranges::count(services, name, &pb::Service::network) != 0)
      out.push_back(*i.message);
  });
  return out;
}

std::vector<pb::Rule> policy_view::rules_of(const pb::Vm& vm) const {
  std::vector<pb::Rule> out;
  std::get<rule_table>(t_.all).items().for_each([&](const rule_table::item& i) {
    if (is_rule_of(*i.message, vm)) out.push_back(*i.message);
  });
  return out;
}

std::vector<pb::Service> policy_view::services_of(const pb::Vm& vm) const {
  std::vector<pb::Service> out;
  std::get<service_table>(t_.all).items().for_each([&](const service_table::item& i) {
    if (!is_selected(*i.message, vm)) return;
    out.push_back(*i.message);
    out.back().clear_node();
    out.back().clear_release_index();
  });
  return out;
}

vm_ptr policy_view::subject(const pb::Run& run) const { return subject_of(t_.vms_and_nodes, run); }

vm_ptr policy_view::owner_of_backups(std::string_view tenant, std::string_view name) const {
  if (auto vm = t_.vms_and_nodes.vm(tenant, name)) return vm;
  const auto disk = unattached_disk(t_.vms_and_nodes, tenant, name);
  bool is_covered = false;
  std::get<policy_table>(t_.all).items().for_each([&](const policy_table::item& i) {
    is_covered = is_covered || (disk && policy_selects(*i.message, *disk));
  });
  return is_covered ? disk : nullptr;
}

std::vector<vm_ptr> policy_view::renamed_vms() const {
  std::vector<vm_ptr> out;
  const auto counts = [](const pb::Vm& vm) { return !vm.first_name().empty() || vm.has_origin(); };
  t_.vms_and_nodes.vms().for_each([&](const vm_item& i) {
    if (counts(*i.vm)) out.push_back(i.vm);
  });
  std::get<trash_table>(t_.all).items().for_each([&](const auto& i) {
    if (counts(i.message->vm())) out.emplace_back(i.message, &i.message->vm());
  });
  return out;
}

pb::BackupTest policy_view::last_test(std::uint64_t vm, std::string_view url) const {
  pb::BackupTest out;
  std::get<policy_table>(t_.all).items().for_each([&](const policy_table::item& i) {
    if (i.message->url() != url) return;
    const auto* row =
        std::get<coverage_table>(t_.all).find(cover_key(key_of_policy(*i.message), vm));
    if (row != nullptr && row->test().time_ms() > out.time_ms()) out = row->test();
  });
  return out;
}

}  // namespace blixard::state
