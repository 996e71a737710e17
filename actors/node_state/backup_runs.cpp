#include "actors/node_state/backup_runs.hpp"

#include <algorithm>
#include <fstream>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "actors/node_state/snapshot_worker.hpp"
#include "actors/post.hpp"
#include "actors/routing/audit.hpp"
#include "messages/domain/error_details.hpp"
#include "messages/domain/identity.hpp"
#include "messages/proto.hpp"
#include "runtime/backups/targets/catalog.hpp"
#include "runtime/backups/targets/service.hpp"
#include "runtime/base/os/background.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/consensus/storage/snapshots.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/permissions.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/policy_view.hpp"
#include "runtime/state/rules/standby/standby.hpp"

namespace blixard::actors {
namespace {

/// Writes the state to `path`, in the same format as `cluster backup` (cluster_backup.hpp).
blixard::backups::checked save_state(state::snapshot_view view, const shared_info& info,
                                     const std::string& path,
                                     const std::function<bool()>& should_continue) {
  background pace;
  if (auto made = write_file(path, {}, false); !made) return made;  // only the owner can read it
  std::ofstream out{path, std::ios::binary};
  storage::snapshot_encoder file{1, [&out](std::span<const std::byte> bytes) {
                                   out.write(reinterpret_cast<const char*>(bytes.data()),
                                             std::ssize(bytes));
                                   return storage::result<void>{};
                                 }};
  auto done = file.start({.index = view.index(), .term = view.term()});
  const state::snapshot_context context{.cluster = info.cluster, .conf = {}, .is_backup = true};
  const bool complete = view.write(context, [&](std::span<const std::byte> bytes) {
    done = file.append(bytes);
    pace.sleep_if_slice_used();
    return out.good() && should_continue();
  });
  if (complete) done = file.finish();
  CHECK(done.has_value());  // write errors are recorded in the stream
  out.close();
  const int code = errno;
  release_view(std::move(view), pace, info);
  if (!complete || !out) return tl::unexpected(system_error("cannot write " + path, code));
  return {};
}

pb::Event deletion_note(const std::vector<pb::StoredBackup>& deleted, const pb::Who& who,
                        node_id self) {
  const auto& newest = deleted.back();
  pb::Event note;
  *note.mutable_who() = who;
  note.set_noun("vm");
  note.set_tenant(newest.store().tenant());
  note.set_name(newest.store().vm());
  note.set_node(self.value());
  *note.mutable_why() = describe::make_reason(
      pb::Why::BACKUP_WAS_DELETED, {static_cast<std::uint64_t>(newest.taken_ms()), deleted.size()},
      {newest.store().url()});
  return note;
}

/// Until this process has registered, its state may lack copies whose files exist.
bool is_registered(const state::machine& machine, const shared_info& info) {
  return info.registered.load(std::memory_order_relaxed) && machine.node(info.self);
}

void sync_copies(const state::machine& machine, const shared_info& info) {
  blixard::backups::service::copy_list local;
  std::get<state::copy_table>(machine.policies().tables().all).items().for_each([&](const auto& i) {
    if (i.message->backup().copy().node() == info.self.value()) local.push_back(i.message);
  });
  info.backup_service->set_copies(std::move(local));
}

void add_followed_vms(const state::machine::tables& t, const shared_info& info,
                      blixard::backups::assignment& to) {
  const auto& run = to.run;
  const auto* policy = std::get<state::policy_table>(t.all).find(policy_key_of(run));
  if (policy == nullptr || !is_following(*policy)) return;
  to.policy = *policy;
  if (run.kind() == pb::Run::PLACE) {
    to.followed = state::rows_to_place(t, run.policy());
    return;
  }
  const auto key = state::cover_key(run.policy(), run.vm_id());
  if (const auto* row = std::get<state::coverage_table>(t.all).find(key)) to.followed = {*row};
  for (const auto* copy : state::copies_below(t, key)) to.copies.push_back(*copy);
  to.tested.set_is_selected(true);
  if (!to.copies.empty())
    to.tested = state::selected_backup(t, to.copies.back(), info.cluster.value()).copy();
}

/// Returns the answer if the copies alone give it. Otherwise adds what they have to `known`.
std::optional<tl::expected<pb::StoreReport, error>> consult_copies(
    const state::machine& machine, const shared_info& info, const pb::Query& q,
    blixard::backups::target_request_info& known) {
  const auto& request = q.store_errand();
  const auto& wanted = request.list();
  const auto& t = machine.policies().tables();
  if (!request.has_list() || request.again() ||
      machine.permissions_of(q.who()).in(state::everywhere) < pb::ROLE_ADMIN)
    return std::nullopt;
  auto listed =
      request.has_target() ? std::nullopt : state::list_copies(t, wanted, info.cluster.value());
  if (listed && (!*listed || !wanted.checks_target() || !wanted.newest())) return listed;
  if (listed) {
    known.from_copies = std::move(**listed);
    const auto& key = known.from_copies.backups(0).copy().key();
    const auto& policy = *std::get<state::policy_table>(t.all).find(key.substr(0, key.find('/')));
    const auto* secrets = state::target_of_policy(std::get<state::target_table>(t.all), policy);
    if (secrets != nullptr) known.followed = *secrets;
    known.followed.set_url(policy.url());
  } else if (wanted.newest()) {
    for (const auto* copy : state::copies_below(t, {}))
      if (const auto& backup = copy->backup();
          backup.store().vm() == wanted.vm() && !backup.damaged())
        known.copies.push_back(backup);
  }
  return std::nullopt;
}

/// Adds the stored secrets that StoreErrand.merges_for asks for.
tl::expected<pb::StoreErrand, error> with_merged_secrets(const state::machine& machine,
                                                         const pb::Query& q) {
  auto out = q.store_errand();
  if (out.merges_for().empty()) return out;
  if (machine.permissions_of(q.who()).in(state::everywhere) < pb::ROLE_ADMIN)
    return tl::unexpected(make_error(errc::permission_denied,
                                     "--merge-secrets requires the admin role in all tenants"));
  return state::merge_with_stored_secrets(machine.policies().tables(), out.merges_for(),
                                          out.target())
      .map([&](std::string secrets) {
        out.mutable_target()->set_secrets(std::move(secrets));
        return out;
      });
}

/// The backups of an identity have the name of the VM that exists with it, or else of the newest
/// such VM in the trash.
blixard::backups::current_names current_names_of(const state::machine& machine,
                                                 std::uint64_t cluster) {
  namespace backups = blixard::backups;
  const auto& all = machine.policies().tables().vms_and_nodes;
  auto vms = machine.policies().renamed_vms();
  std::ranges::sort(vms, std::greater{}, [&all](const auto& vm) {
    return std::pair{all.vms().find(vm_id{vm->id()}) != nullptr, vm->id()};
  });
  backups::current_names out;
  for (const auto& vm : vms) {
    const auto& tenant = vm->spec().tenant();
    auto name = vm->spec().name();
    if (const auto& identity = identity_of(*vm); !identity.empty())
      name = out.emplace(backups::identity_key(cluster, tenant, identity), name).first->second;
    out[backups::path_of_vm(cluster, *vm)] = name;
    // The repository that it came from may be another cluster's, or be listed without an identity.
    if (const auto& store = vm->origin().store();
        !vm->first_name().empty() && store.starts_with(tenant + "/"))
      out.emplace(backups::stem_of(store), name);
  }
  return out;
}

}  // namespace

void sync_backup_targets(const state::machine& machine, const shared_info& info) {
  if (info.backup_service == nullptr) return;
  info.backup_service->set_targets(machine.policies().targets());
  if (is_registered(machine, info)) sync_copies(machine, info);
  info.backup_service->set_renamed(current_names_of(machine, info.cluster.value()));
  blixard::backups::target_users users;
  std::get<state::policy_table>(machine.policies().tables().all).items().for_each([&](auto& i) {
    users[i.message->url()].emplace(tenant_or_default(i.message->tenant()));
  });
  info.backup_service->set_users(std::move(users));
}

void sync_backup_runs(const state::machine& machine, const shared_info& info,
                      state::hash128& sent_stamp) {
  auto* service = info.backup_service;
  if (service == nullptr || info.witness) return;
  const auto policies = machine.policies();
  auto stamp = policies.targets_stamp();
  stamp += state::hash128{1, 1};  // so that empty tables are sent too
  stamp += std::get<state::copy_table>(policies.tables().all).sum();
  const bool is_current = sent_stamp != state::hash128{} || is_registered(machine, info);
  if (is_current && std::exchange(sent_stamp, stamp) != stamp) {
    service->set_targets(policies.targets());
    sync_copies(machine, info);
  }
  // Until this process has registered, the run in the state may belong to a previous incarnation.
  const auto self = machine.node(info.self);
  const auto* run = policies.run_on(info.self);
  if (run != nullptr &&
      !(is_registered(machine, info) && self->incarnation() == run->incarnation()))
    run = nullptr;
  if (run == nullptr) return (void)service->set_current_run(0, false);
  if (!service->set_current_run(run->id(), policies.is_cancelled(*run))) return;
  if (run->kind() == pb::Run::TEST) sync_backup_targets(machine, info);
  blixard::backups::assignment work;
  work.run = *run;
  if (const auto* target = policies.target(*run)) work.target = *target;
  add_followed_vms(policies.tables(), info, work);
  if (const auto vm = policies.subject(*run)) {
    work.vm = *vm;
    work.networks = policies.networks_of(*vm);
    work.rules = policies.rules_of(*vm);
    work.services = policies.services_of(*vm);
    work.test = policies.last_test(vm->id(), run->url());
  }
  if (run->vm_id() == 0 && run->kind() == pb::Run::BACKUP)
    work.save_state = [view = std::make_shared<state::snapshot_view>(machine.view()), &info](
                          const std::string& path, const std::function<bool()>& should_continue) {
      return save_state(std::move(*view), info, path, should_continue);
    };
  service->begin(std::move(work));
}

pb::Answer answer_store_request(const state::machine& machine, const shared_info& info,
                                const links& to, const pb::Query& q) {
  const auto& request = q.store_errand();
  if (!request.again()) sync_backup_targets(machine, info);
  blixard::backups::target_request_info known;
  known.node = info.self.value();
  std::get<state::policy_table>(machine.policies().tables().all).items().for_each([&](auto& i) {
    if (i.message->accepts_local_target()) known.accepted_urls.insert(i.message->url());
  });
  known.sees = [caller = machine.permissions_of(q.who())](std::string_view tenant) {
    return caller.sees(tenant.empty() ? state::everywhere : tenant);
  };
  known.on_deleted = [&to, who = q.who(), self = info.self](const auto& deleted) {
    const frame_header header{.kind = frame_kind::local, .request = audit_note_request_id};
    post(to.router,
         local_request{frame::make(header, to_slice(deletion_note(deleted, who, self))), nullptr});
  };
  const auto find_vm = [&](const auto& of) {
    return machine.policies().owner_of_backups(tenant_or_default(of.tenant()), of.vm());
  };
  if (const auto vm = request.has_list()      ? find_vm(request.list())
                      : request.has_protect() ? find_vm(request.protect())
                                              : find_vm(request.remove())) {
    known.vm_id = vm->id();
    known.identity = identity_of(*vm);
    for (const auto& target : machine.policies().targets())
      known.tests[target.url()] = machine.policies().last_test(vm->id(), target.url());
  }
  auto from_copies = consult_copies(machine, info, q, known);
  auto report =
      from_copies ? std::move(*from_copies)
      : info.backup_service == nullptr
          ? tl::unexpected(make_error(errc::unsupported, "this node does not run backups"))
          : with_merged_secrets(machine, q).and_then([&](const pb::StoreErrand& whole) {
              return info.backup_service->ask(whole, state::name_of(q.who()), std::move(known));
            });
  pb::Answer a;
  if (report) {
    *a.mutable_store_report() = std::move(*report);
    return a;
  }
  set_error(a, report.error());
  a.set_retry_after_ms(report.error().retry_after_ms);
  return a;
}

}  // namespace blixard::actors
