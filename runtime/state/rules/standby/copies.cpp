// Lists, selects and deletes copies. See standby.hpp.
#include <algorithm>
#include <functional>
#include <map>
#include <utility>

#include "messages/domain/levels.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/backup_choice.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/standby/standby.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

using copy_list = std::vector<const pb::StandbyCopy*>;
using copy_listing = pb::StoreErrand::Listing;

/// --before goes by the arrival, which nobody at the other site can forge.
bool has_arrived(const pb::StandbyCopy& copy, const copy_listing& wanted) {
  return wanted.before_ms() == 0 || copy.backup().copy().arrived_ms() < wanted.before_ms();
}

bool is_named_by(const copy_listing& wanted, const std::string& tenant, const std::string& vm) {
  return wanted.vm().empty() ? wanted.tenant().empty() || tenant == wanted.tenant()
                             : vm == wanted.vm() && tenant == tenant_or_default(wanted.tenant());
}

/// Returns the VMs of another cluster that the listing names, and that still have backups there.
std::vector<const pb::Cover*> current_rows_for(const machine::tables& t, const copy_listing& wanted,
                                               std::uint64_t cluster) {
  std::vector<const pb::Cover*> out;
  std::get<coverage_table>(t.all).items().for_each([&](const coverage_table::rows::item& i) {
    const pb::Cover& row = *i.message;
    if (row.has_followed() && row.vm_id() != 0 && !row.followed().is_outdated() &&
        is_named_by(wanted, row.tenant(), row.vm()) &&
        std::get<policy_table>(t.all).find(row.policy())->followed_cluster() == cluster)
      out.push_back(&row);
  });
  return out;
}

/// A failover must not pass over such a VM in silence.
void add_vms_without_copy(const machine::tables& t, const copy_listing& wanted,
                          std::uint64_t cluster, pb::StoreReport& to) {
  for (const auto* row : current_rows_for(t, wanted, cluster)) {
    if (row->good_id() != 0) continue;
    auto& store = *to.add_stores();
    store.set_cluster(cluster);
    store.set_tenant(row->tenant());
    store.set_vm(row->vm());
    store.set_path(row->store());
    to.add_notes("VM " + row->tenant() + "/" + row->vm() +
                 " has no copy yet: `policy run NAME` fetches one, and --from restores it without");
  }
}

/// Returns the copies of the listing's cluster, tenant and VM, oldest first.
copy_list copies_for(const machine::tables& t, const copy_listing& wanted) {
  auto all = copies_below(t, {});
  std::erase_if(all, [&](const pb::StandbyCopy* copy) {
    const auto& store = copy->backup().store();
    return !is_named_by(wanted, store.tenant(), store.vm()) ||
           !hex_digits(store.cluster()).starts_with(wanted.cluster());
  });
  std::ranges::stable_sort(all, {}, [](const pb::StandbyCopy* copy) {
    return std::pair{credible_time_of(copy->backup()), copy->backup().copy().arrived_ms()};
  });
  return all;
}

/// A VM is listed once, with the name that it had in the copy that a restore would use.
void add_stores(const copy_list& all, const copy_listing& wanted, std::uint64_t cluster,
                pb::StoreReport& to) {
  std::map<std::string, pb::BackupStore> by_row;
  for (const auto* copy : all) {
    const auto [known, is_first] = by_row.try_emplace(row_key_of(copy->backup().copy()));
    auto& store = known->second;
    const auto since_ms = is_first ? copy->backup().copy().arrived_ms() : store.since_ms();
    if (is_first || has_arrived(*copy, wanted)) store = copy->backup().store();
    store.set_since_ms(since_ms);
    store.set_is_ours(store.cluster() == cluster);
  }
  for (auto& [key, store] : by_row) *to.add_stores() = std::move(store);
  std::ranges::sort(*to.mutable_stores(), {}, &pb::BackupStore::path);
}

tl::expected<void, error> add_newest(const machine::tables& t, copy_list all,
                                     const copy_listing& wanted, std::uint64_t cluster,
                                     pb::StoreReport& to) {
  const auto& taken = wanted.taken();
  std::erase_if(all, [&](const pb::StandbyCopy* copy) { return !has_arrived(*copy, wanted); });
  std::vector<pb::StoredBackup> choices;
  for (const auto* copy : all) choices.push_back(copy->backup());
  std::erase_if(all, [&](const auto* copy) { return !describe::was_taken(copy->backup(), taken); });
  if (all.empty())
    return tl::unexpected(make_error(errc::not_found, "there is no copy from that time",
                                     "see `backup list VM --cluster " + wanted.cluster() + "`"));
  const auto& newest = all.back()->backup();
  auto newest_ms = credible_time_of(newest);
  std::ranges::stable_sort(all, {}, [](const auto* copy) { return !copy->backup().damaged(); });
  const auto usable = std::find_if(all.rbegin(), all.rend(), [&t](const pb::StandbyCopy* copy) {
    return t.vms_and_nodes.is_present(node_id{copy->backup().copy().node()});
  });
  if (usable == all.rend())
    return tl::unexpected(make_error(
        errc::invalid_state,
        "the copy is on node " + std::to_string(all.back()->backup().copy().node()) +
            ", which is down",
        "bring that node back, or restore from the target with --from URL --secrets FILE"));
  auto ok = describe::check_choice((*usable)->backup(), choices, taken);
  if (ok && taken.empty() && (*usable)->backup().taken_ms() != newest.taken_ms())
    ok = newest.damaged()
             ? describe::check_choice(newest, choices, taken)
             : describe::check_choice(
                   (*usable)->backup(), choices, taken,
                   make_error(errc::unavailable, "the node with a newer copy is down"));
  if (!ok && !wanted.is_for_test()) return ok;
  const auto& chosen = *to.add_backups() = selected_backup(t, **usable, cluster);
  to.set_manifest((*usable)->manifest());
  if (wanted.before_ms() == 0 && taken.empty())
    for (const auto* row : current_rows_for(t, wanted, chosen.store().cluster()))
      newest_ms = std::max(newest_ms, row->followed().seen_ms());
  if (newest_ms > chosen.taken_ms()) to.mutable_newer()->set_taken_ms(newest_ms);
  return {};
}

/// The row of a deleted VM stays, so that it is not fetched again. If a newer VM has its name, the
/// first command for that name deletes only the copies of the former one.
void clear_policy(const command_context& w, const pb::PolicyClear& request, pb::Answer& answer) {
  const auto* policy = std::get<policy_table>(w.tables.all).find(request.name());
  if (policy == nullptr || !is_following(*policy))
    return refuse(answer, errc::not_found,
                  "there is no policy " + quote(request.name()) + " that follows backups",
                  "see `policy list`");
  auto& rows = std::get<coverage_table>(w.tables.all);
  auto chosen = rows_to_place(w.tables, policy->name());
  if (!request.vm().empty()) {
    std::erase_if(chosen, [&](const pb::Cover& row) {
      return row.vm() != request.vm() || row.tenant() != tenant_or_default(request.tenant());
    });
    if (chosen.empty())
      return refuse(answer, errc::not_found,
                    "the policy does not follow a VM " + quote(request.vm()),
                    "see `policy show " + policy->name() + "`");
    const auto is_former = [](const pb::Cover& row) {
      return row.followed().is_outdated() && row.good_id() != 0;
    };
    if (std::ranges::any_of(chosen, is_former)) std::erase_if(chosen, std::not_fn(is_former));
  }
  for (auto& row : chosen) {
    for (const auto* copy : copies_below(w.tables, row.key()))
      std::get<copy_table>(w.tables.all).erase(std::string{copy->key()});
    if (!row.followed().is_outdated()) {
      rows.erase(row.key());
      continue;
    }
    review_copies(w, row);
    rows.put(std::move(row));
  }
  answer.mutable_done();
}

void authorize_policy_clear(const machine::tables& /*t*/, const pb::Command& /*c*/,
                            permission_check& j) {
  j.require(pb::ROLE_ADMIN, everywhere, "deleting copies");
}

}  // namespace

std::vector<const pb::StandbyCopy*> copies_below(const machine::tables& t, const std::string& key) {
  copy_list out;
  const auto prefix = key.empty() ? key : key + "/";
  std::get<copy_table>(t.all).items().for_each_from(std::string_view{prefix},
                                                    [&](const copy_table::item& i) {
                                                      if (!i.message->key().starts_with(prefix))
                                                        return false;
                                                      out.push_back(i.message.get());
                                                      return true;
                                                    });
  return out;
}

pb::StoredBackup selected_backup(const machine::tables& t, const pb::StandbyCopy& copy,
                                 std::uint64_t cluster) {
  auto out = copy.backup();
  const auto policy = copy.key().substr(0, copy.key().find('/'));
  out.mutable_store()->set_is_ours(out.store().cluster() == cluster);
  out.mutable_copy()->set_is_selected(true);
  out.mutable_copy()->set_is_foreign(!out.store().is_ours());
  *out.mutable_copy()->mutable_mapping() = mapping_of(*std::get<policy_table>(t.all).find(policy));
  return out;
}

std::optional<tl::expected<pb::StoreReport, error>> list_copies(const machine::tables& t,
                                                                const copy_listing& wanted,
                                                                std::uint64_t cluster) {
  const auto all = wanted.cluster().empty() ? copy_list{} : copies_for(t, wanted);
  if (all.empty()) return std::nullopt;
  const auto is_other = [&all](const pb::StandbyCopy* copy) {
    return copy->backup().store().cluster() != all.front()->backup().store().cluster();
  };
  if (std::ranges::any_of(all, is_other))
    return tl::unexpected(make_error(errc::invalid_argument,
                                     "--cluster: the ids of several clusters begin like that",
                                     "give the whole id: see `policy list`"));
  pb::StoreReport out;
  out.set_ended(true);
  if (wanted.newest()) return add_newest(t, all, wanted, cluster, out).map([&] { return out; });
  if (wanted.vm().empty()) {
    add_vms_without_copy(t, wanted, all.front()->backup().store().cluster(), out);
    add_stores(all, wanted, cluster, out);
  } else {
    for (const auto* copy : all) *out.add_backups() = selected_backup(t, *copy, cluster);
  }
  return out;
}

const rule_set& copy_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kPolicyClearFieldNumber, standby_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    authorize_policy_clear, run<&c::policy_clear, clear_policy>}}};
  return all;
}

}  // namespace blixard::state
