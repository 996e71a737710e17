// `vm set`: changes the spec of an existing VM (vm_changes.hpp computes the new spec).
//
// The table of settings (runtime/model/vm_setting_table.cpp) states when each change takes effect.
// The node applies changes to vcpus, memory and ports while the VM runs if it can
// (pb::VmReport.runs_as). Until it has done so, Vm.runs_as holds the values that the VM is running
// with. Changes that no node can apply to a running VM wait in Vm.next
// (messages/domain/vm_pending.hpp).
//
// Meanwhile, the larger of the old and the new size counts against the node and the tenant's quota.
// If the node lacks the capacity or is no longer eligible, the VM is placed again at its next
// start, among the nodes that have its disk. A running VM keeps its old configuration until it is
// stopped or restarted (Vm.outgrown).
#include "runtime/state/rules/vm/vm_set.hpp"

#include <google/protobuf/util/message_differencer.h>

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "messages/domain/error_details.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/pci_layout.hpp"
#include "messages/domain/vm_job.hpp"
#include "messages/domain/vm_pending.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/model/vm_settings.hpp"
#include "runtime/state/core/health.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/data/restores.hpp"
#include "runtime/state/rules/network/host_ports.hpp"
#include "runtime/state/rules/network/nics.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/vm/devices.hpp"
#include "runtime/state/rules/vm/firmware.hpp"
#include "runtime/state/rules/vm/identity.hpp"
#include "runtime/state/rules/vm/jobs.hpp"
#include "runtime/state/rules/vm/migrations.hpp"
#include "runtime/state/rules/vm/rename.hpp"
#include "runtime/state/rules/vm/screens.hpp"
#include "runtime/state/rules/vm/start_after.hpp"
#include "runtime/state/rules/vm/tpm_and_windows.hpp"
#include "runtime/state/rules/vm/vm_changes.hpp"
#include "runtime/state/tables/dry_run.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

using spec = pb::VmSpec;

bool is_up(const pb::Vm& vm) noexcept {
  if (vm.has_suspension()) return true;
  return vm.node() != 0 && vm.phase() != pb::PHASE_STOPPED && vm.phase() != pb::PHASE_FAILED;
}

std::uint64_t growth(std::uint64_t from, std::uint64_t to) noexcept {
  return to > from ? to - from : 0;
}

bool same_bytes(const google::protobuf::MessageLite& a, const google::protobuf::MessageLite& b) {
  const auto size = a.ByteSizeLong();
  return size == b.ByteSizeLong() && (size == 0 || a.SerializeAsString() == b.SerializeAsString());
}

template <class Items>
bool are_same(const Items& a, const Items& b) {
  return std::equal(a.begin(), a.end(), b.begin(), b.end(),
                    [](const auto& x, const auto& y) { return same_bytes(x, y); });
}

/// Moves the changes that a running guest cannot get from `next`'s spec to Vm.next, and restores
/// the old values in the spec.
void defer_until_start(const command_context& w, const pb::Vm& old, pb::Vm& next) {
  const auto& current = old.spec();
  auto& requested = *next.mutable_spec();
  pb::VmNext later;
  // A VM that runs without replication gets more replicas only at its next start.
  if (requested.copies() > 1 && requested.copies() != current.copies() && !is_replicated(old)) {
    later.set_copies(requested.copies());
    requested.set_copies(current.copies());
  }
  for (const auto& [in_next, in_spec] : plain_pending_fields())
    if (const auto value = field_as_text(requested, in_spec);
        value != field_as_text(current, in_spec)) {
      set_from_text(later, in_next, value);
      model::copy_field(requested, current, in_spec);
    }
  if (!are_same(next.nics(), old.nics())) {
    later.mutable_nics()->Swap(next.mutable_nics());
    later.mutable_nic_specs()->Swap(requested.mutable_nics());
    *next.mutable_nics() = old.nics();
    *requested.mutable_nics() = current.nics();
  }
  defer_device_changes(current, requested, later);
  if (!same_bytes(requested.qemu(), current.qemu())) {
    *later.mutable_qemu() = requested.qemu();
    requested.clear_qemu();
    if (current.has_qemu()) *requested.mutable_qemu() = current.qemu();
  }
  if (!same_bytes(requested.process(), current.process())) {
    *later.mutable_process() = requested.process();
    requested.clear_process();
    if (current.has_process()) *requested.mutable_process() = current.process();
  }
  const bool changes_boot = !same_bytes(requested.first_boot(), current.first_boot()) ||
                            requested.hardware() != current.hardware();
  if (w.level() >= stacks_level)
    later.set_boot_index(changes_boot ? w.applied.value() : old.next().boot_index());
  if (later.ByteSizeLong() == 0) return;
  later.set_set_index(old.next().set_index());
  if (!same_bytes(later, old.next())) later.set_set_index(w.applied.value());
  *next.mutable_next() = std::move(later);
}

/// Returns the value of an unsigned integer field, or 0 for any other kind of field.
std::uint64_t number_in(const spec& s, const google::protobuf::FieldDescriptor* field) {
  using type = google::protobuf::FieldDescriptor;
  if (field->is_repeated()) return 0;
  if (field->type() == type::TYPE_UINT32) return spec::GetReflection()->GetUInt32(s, field);
  return field->type() == type::TYPE_UINT64 ? spec::GetReflection()->GetUInt64(s, field) : 0;
}

/// Builds a CHANGED reason with the field number, old value and new value of each field that
/// differs. Only numeric values are recorded, because environment variables, command lines and
/// first-boot settings may contain secrets.
reason change_between(const spec& old, const spec& next) {
  auto differing = model::fields_that_may_differ(old, next);
  // An empty message equals a missing one.
  std::erase_if(differing, [&](const auto* field) {
    return field->has_presence() && google::protobuf::util::MessageDifferencer{}.CompareWithFields(
                                        old, next, {field}, {field});
  });
  std::ranges::sort(differing, {}, [](const auto* field) { return field->number(); });
  auto out = make_reason(reason::CHANGED);
  for (const auto* field : differing) {
    out.add_n(static_cast<std::uint64_t>(field->number()));
    out.add_n(number_in(old, field));
    out.add_n(number_in(next, field));
  }
  return out;
}

reason change_between(const pb::Vm& old, const pb::Vm& next) {
  const auto with_pending = [](pb::Vm vm) {
    apply_pending_settings(vm);
    return vm;
  };
  return old.has_next() || next.has_next()
             ? change_between(with_pending(old).spec(), with_pending(next).spec())
             : change_between(old.spec(), next.spec());
}

/// Returns true if the objection applies regardless of which other VMs are on the node.
bool is_static_objection(const objection& o) noexcept {
  if (o.kind == objection_kind::tpm) return true;
  return o.kind == objection_kind::pinned || o.kind == objection_kind::unnamed ||
         o.kind == objection_kind::label || o.kind == objection_kind::backend ||
         o.kind == objection_kind::firmware || o.kind == objection_kind::cpu;
}

/// Returns false and sets the error in `answer` if the change would give a process a kernel, or a
/// virtual machine a command.
bool check_same_backend(const spec& before, const spec& next, pb::Answer& answer) {
  const bool is_process = before.backend() == pb::BACKEND_PROCESS;
  const bool is_other = is_process ? next.has_qemu() && !before.has_qemu()
                                   : next.has_process() && !before.has_process();
  if (!is_other) return true;
  refuse(answer, errc::invalid_argument,
         "VM " + quote(before.name()) +
             (is_process ? " is a process, which cannot boot a kernel"
                         : " is a virtual machine, which cannot be given a command"),
         "create a new VM with the other backend");
  return false;
}

/// `field` is a field number in pb::FirstBoot.
bool is_read_at_every_boot(std::uint32_t field) {
  return std::ranges::any_of(model::vm_settings(), [&](const auto& setting) {
    return setting.path().outer->number() == spec::kFirstBootFieldNumber &&
           setting.change == model::effect::next_start &&
           std::cmp_equal(setting.path().field->number(), field);
  });
}

/// Records which SSH keys the guest must add and remove at its next boot
/// (runtime/formats/seed.hpp).
void record_key_change(const pb::Vm& old, pb::Vm& next, log_index applied) {
  constexpr int removed_keys_max = 64;
  const auto& before = old.spec().first_boot().ssh_keys();
  const auto& keys = next.spec().first_boot().ssh_keys();
  if (std::ranges::equal(before, keys) || !has_read_seed(old)) return;
  next.mutable_key_change()->set_index(applied.value());
  auto& removed = *next.mutable_key_change()->mutable_removed();
  removed.MergeFrom(before);
  const auto is_kept = [&](const std::string& key) { return std::ranges::count(keys, key) != 0; };
  removed.erase(std::remove_if(removed.begin(), removed.end(), is_kept), removed.end());
  removed.erase(removed.begin(), removed.end() - std::min(removed.size(), removed_keys_max));
}

/// Removes the first-boot settings that the VM already has from the request. They would be refused
/// after its first boot, although they change nothing.
pb::VmSet without_known_first_boot(pb::VmSet request, const pb::Vm& vm) {
  const auto is_known = [&](std::uint32_t number) {
    const auto* field = pb::FirstBoot::descriptor()->FindFieldByNumber(static_cast<int>(number));
    return field != nullptr &&
           google::protobuf::util::MessageDifferencer{}.CompareWithFields(
               vm.spec().first_boot(), request.spec().first_boot(), {field}, {field});
  };
  auto& numbers = *request.mutable_first_boot();
  numbers.erase(std::remove_if(numbers.begin(), numbers.end(), is_known), numbers.end());
  return request;
}

/// Returns the NICs of the next start, and then those that a pending change removes.
pb::PciLayout named_nics(const pb::Vm& old, const pb::Vm& with_pending) {
  auto out = pci_layout_of(with_pending);
  for (const auto current = pci_layout_of(old); const auto& nic : current.nics())
    if (std::ranges::none_of(out.nics(), [&](const auto& other) {
          return other.number() == nic.number() || other.name() == nic.name();
        }))
      *out.add_nics() = nic;
  return out;
}

class vm_setter : command_context {
 public:
  explicit vm_setter(const command_context& w) : command_context(w) {}

  void set(const pb::VmSet& given, pb::Answer& answer);

 private:
  [[nodiscard]] bool may_change(const pb::VmSet& request, const pb::Vm& old,
                                pb::Answer& answer) const;
  [[nodiscard]] bool change(const pb::VmSet& request, const pb::Vm& old, pb::Vm& next,
                            pb::Answer& answer) const;
  [[nodiscard]] reason missing_capacity(const node_usage& node, const pb::Vm& old,
                                        const spec& next) const;
  [[nodiscard]] reason placement_conflict(const node_usage& node, const pb::Vm& old,
                                          const spec& next) const;
  [[nodiscard]] bool can_start(const pb::Vm& next, pb::Answer& answer) const;
  [[nodiscard]] bool keep_or_leave_node(const pb::Vm& old, pb::Vm& next, pb::Answer& answer) const;
  [[nodiscard]] bool choose_cpu(const pb::VmSet& request, pb::Vm& next, pb::Answer& answer) const;
  void record_pending_changes(const pb::Vm& old, pb::Vm& next) const;
};

/// Returns what the node lacks for the new spec, or an empty reason if the VM still fits.
reason vm_setter::missing_capacity(const node_usage& node, const pb::Vm& old,
                                   const spec& next) const {
  // Match how fleet.cpp counts the VM against its node.
  const auto& current = old.has_runs_as() ? old.runs_as() : old.spec();
  const auto& reserved = old.outgrown() ? current : old.spec();
  const auto vcpus = growth(std::max(current.vcpus(), reserved.vcpus()), next.vcpus());
  const auto bytes =
      growth(std::max(current.memory_bytes(), reserved.memory_bytes()), next.memory_bytes());
  const auto free_vcpus = growth(node.allocated.vcpus, node.capacity.vcpus);
  const auto free_bytes = growth(node.allocated.memory_bytes, node.capacity.memory_bytes);
  if (vcpus > free_vcpus) return make_reason(reason::MORE_VCPUS, {vcpus, free_vcpus});
  if (bytes > free_bytes) return make_reason(reason::MORE_MEMORY, {bytes, free_bytes});
  const auto listens = [](const auto& ports, std::uint32_t host) {
    return std::ranges::find(ports, host, &pb::PortForward::host) != ports.end();
  };
  for (const auto& p : next.ports())
    if (!listens(reserved.ports(), p.host()) && !listens(current.ports(), p.host()) &&
        vms_and_nodes.inventory().group_count(port_name(p.host()), node.id) != 0)
      return make_reason(reason::PORT_TAKEN, {p.host()});
  return {};
}

/// Returns why the VM's new placement settings exclude its current node, or an empty reason if the
/// VM may stay. Unchanged placement settings are not checked again.
reason vm_setter::placement_conflict(const node_usage& node, const pb::Vm& old,
                                     const spec& next) const {
  if (level() < set_all_level) return {};
  const auto& before = old.spec().placement();
  if (same_bytes(before, next.placement()) && !old.runs_as().has_placement()) return {};
  const bool is_counted = before.anti_affinity_group() == next.placement().anti_affinity_group();
  const auto demands =
      make_request(vms_and_nodes.inventory(), next, {.resident = is_counted ? node.id : node_id{}});
  std::vector<objection> objections;
  if (find_objections(demands, node, &objections)) return {};
  std::erase_if(objections, [](const objection& o) {
    return !is_static_objection(o) && o.kind != objection_kind::group;
  });
  pb::NodeReason out;
  describe(demands, node, objections, out);
  return out.why().empty() ? reason{} : out.why(0);
}

/// Checks that the new placement settings of a stopped VM allow some node, and one with its disk if
/// it has a disk. Otherwise returns false and sets the error in `answer`.
bool vm_setter::can_start(const pb::Vm& next, pb::Answer& answer) const {
  const auto& in = vms_and_nodes.inventory();
  const auto locations = locations_of(next, in);
  const auto demands = make_request(in, next.spec(), {.locations = locations});
  bool found = false;
  const auto check_node = [&](const node_usage& n) {
    std::vector<objection> objections;
    found =
        n.info->state() != pb::NODE_LEFT && (find_objections(demands, n, &objections) ||
                                             std::ranges::none_of(objections, is_static_objection));
    return !found;  // true continues the search
  };
  if (locations.empty()) in.nodes.for_each_from(node_id{}, check_node);
  for (const auto location : locations)
    if (const auto* n = in.find(node_id{location}); n != nullptr && !found) check_node(*n);
  if (found) return true;
  if (locations.empty())
    refuse(answer, errc::unplaceable, "no node could run " + vm_label(next), "see `node list`");
  else
    refuse(answer, errc::unplaceable,
           vm_label(next) + " could not start: its disk is on " +
               describe::node_names({locations.begin(), locations.end()}),
           "`vm start " + next.spec().name() +
               "` first: its disk is replicated to the new node while the VM runs");
  return false;
}

/// Decides whether the VM can stay on its node with the new spec. If not, a stopped VM is
/// unassigned and a running VM is marked as outgrown. Returns false and sets the error in `answer`
/// if no other node could take the VM either.
bool vm_setter::keep_or_leave_node(const pb::Vm& old, pb::Vm& next, pb::Answer& answer) const {
  next.clear_outgrown();
  const auto& in = vms_and_nodes.inventory();
  const bool placement_changed =
      level() >= set_all_level && !same_bytes(old.spec().placement(), next.spec().placement());
  if (placement_changed && (old.node() == 0 || is_at_rest(old)) && !can_start(next, answer))
    return false;
  const auto* node = in.find(node_id{next.node()});
  if (node == nullptr) return true;  // the VM is placed when it starts
  const auto lack = missing_capacity(*node, old, next.spec());
  const auto conflict = placement_conflict(*node, old, next.spec());
  const bool has_capacity = lack.code() == reason::NOTHING;
  if (has_capacity && conflict.code() == reason::NOTHING) return true;
  if (old.outgrown() && !placement_changed &&
      same_bytes(start_settings_of(next.spec()), start_settings_of(old.spec()))) {
    next.set_outgrown(true);  // it was already outgrown, for the same settings
    return true;
  }
  const auto why = has_capacity ? because(make_reason(reason::MAY_NOT_STAY, {old.node()}), conflict)
                                : because(make_reason(reason::WOULD_NEED, {old.node()}), lack);
  if (!is_up(old) && old.desired() == pb::DESIRED_STOPPED) {
    leave_unsuitable_node(*this, next, has_capacity ? why : reason{});
    return true;
  }
  if (!node_binding_text(next, level()).empty() ||
      choose_migration_target(without_reservation_for(in, old), next,
                              {.listed_max = 1, .rejected_max = 0})
              .node() == 0) {
    refuse(answer, errc::unplaceable, vm_label(old) + " " + describe::sentence_for(why, level()),
           has_capacity ? "no other node can take it either: see `node list`"
                        : "no other node can take it: `vm explain " + old.spec().name() +
                              worded("` shows what each node lacks", "` says what each lacks"));
    return false;
  }
  next.set_outgrown(true);
  emit_event(next, now(), why);
  return true;
}

/// Checks that the request is allowed in the VM's current state. Most first-boot settings can
/// change only before the guest has read them.
bool vm_setter::may_change(const pb::VmSet& request, const pb::Vm& old, pb::Answer& answer) const {
  if (!check_allowed(operation::set, old, level(), answer) || !check_not_test_vm(old, answer))
    return false;
  if (const auto field = first_immutable_field(request, level())) {
    refuse(answer, errc::invalid_argument,
           "field " + std::to_string(*field) +
               worded(" of a VM's spec cannot be changed", " of a VM's spec stays as it is"));
    return false;
  }
  if (level() < set_all_level || request.first_boot().empty()) return true;
  if (has_read_seed(old)) {
    if (level() >= lans_level && std::ranges::all_of(request.first_boot(), is_read_at_every_boot))
      return true;
    refuse(answer, errc::invalid_state,
           vm_label(old) + " has already booted: first-boot settings are not read again",
           "change the setting in the guest; `vm exec " + old.spec().name() +
               " -- COMMAND` needs no login");
    return false;
  }
  return check_hardware_may_change(old, level(), answer);
}

/// Computes the new spec in `next`. Returns false and sets the error in `answer` if it is refused.
bool vm_setter::change(const pb::VmSet& request, const pb::Vm& old, pb::Vm& next,
                       pb::Answer& answer) const {
  const bool sets_all = level() >= set_all_level;
  if (sets_all) apply_pending_settings(next);
  auto& to = *next.mutable_spec();
  const spec before = to;
  to = changed_spec(before, request, level());
  if (sets_all && (!check_same_backend(before, to, answer) ||
                   !match_addresses_to_nics(*this, request, to, answer)))
    return false;
  // These are checked with the new settings, which may both protect the VM and endanger it.
  if (to.is_protected() && !before.is_protected() && before.new_tpm() && to.new_tpm()) {
    refuse(answer, errc::invalid_state, vm_label(old) + " gets a new TPM at its next start",
           "start or restart it first");
    return false;
  }
  if (to.is_protected() &&
      ((to.new_tpm() && !before.new_tpm() &&
        !check_allowed(operation::new_tpm, next, level(), answer)) ||
       (is_job(to) && !check_allowed(operation::expire, next, level(), answer))))
    return false;
  if (changes_tpm_or_os(before, to) && !check_hardware_may_change(old, level(), answer))
    return false;
  fill_defaults(to, level());
  if (!sets_all) to.set_copies(old.spec().copies());  // fixed when the disk was created
  if (to.backend() == pb::BACKEND_PROCESS && !to.ports().empty()) {
    refuse(answer, errc::invalid_argument, "a process listens on the host's ports itself");
    return false;
  }
  // A VM from the first release may violate newer rules, so only a valid spec must stay valid.
  if (const auto ok = validate(to, level()); !ok && validate(old.spec(), level())) {
    set_error(answer, ok.error());
    return false;
  }
  if (!sets_all) return true;
  if (level() >= lans_level) record_key_change(old, next, applied);
  if (!check_requested_ports(*this, next, answer)) return false;
  if (request.spec().screen() && !can_have_screen(to, answer)) return false;
  if (!std::ranges::equal(before.after(), to.after()) &&
      !check_start_order(vms_and_nodes, before, to, answer))
    return false;
  if (!apply_device_changes(*this, old, before, next, answer)) return false;
  const bool network_changed =
      !are_same(before.nics(), to.nics()) || !are_same(before.publish(), to.publish());
  // Offer the current NICs again, so that undoing a pending change restores the running VM's
  // address.
  if (network_changed) {
    inherit_nic_names(named_nics(old, next), to);
    next.mutable_nics()->MergeFrom(old.nics());
    if (!assign_addresses(*this, next, answer) || !check_nic_slots(old, next, answer)) return false;
  }
  if (!is_at_rest(old)) defer_until_start(*this, old, next);
  if (!std::ranges::equal(before.disconnected(), to.disconnected()))
    return check_disconnected(*this, next, answer);
  forget_former_disconnections(next);
  return true;
}

/// With `--cpu`, chooses the CPU model again for the next start. Returns false and sets the error
/// in `answer` if the VM's node does not offer that model.
bool vm_setter::choose_cpu(const pb::VmSet& request, pb::Vm& next, pb::Answer& answer) const {
  const auto& fields = request.fields();
  if (std::find(fields.begin(), fields.end(), spec::kCpuFieldNumber) == fields.end() ||
      next.spec().backend() == pb::BACKEND_PROCESS)
    return true;
  if (const auto node = vms_and_nodes.node(node_id{next.node()});
      node && !has_cpu(*node, next.spec().cpu(), now().level)) {
    const auto id = std::to_string(node->id());
    refuse(answer, errc::unplaceable,
           "node " + id + " " +
               describe::sentence_for(lacks_cpu(*node, next.spec().cpu(), now().level)),
           "`node show " + id + "` lists its CPU models");
    return false;
  }
  next.mutable_machine()->clear_cpu();
  next.mutable_machine()->clear_cpu_without();
  next.mutable_machine()->clear_address_bits();
  fit_machine(vms_and_nodes.inventory(), next, now());
  return true;
}

/// Records in Vm.runs_as the settings that the VM keeps until its next start, if they differ from
/// its new spec.
void vm_setter::record_pending_changes(const pb::Vm& old, pb::Vm& next) const {
  const auto starts = start_settings_of(next.spec());
  const bool is_unchanged = same_bytes(starts, start_settings_of(old.spec())) &&
                            next.outgrown() == old.outgrown() &&
                            same_bytes(next.next(), old.next());
  if (!is_unchanged) {
    next.set_set_index(applied.value());
    if ((is_up(old) || next.outgrown()) && !old.has_runs_as())
      *next.mutable_runs_as() = start_settings_of(old.spec());
    if (!is_up(old) && !next.outgrown()) next.clear_runs_as();
  }
  const auto* node = vms_and_nodes.inventory().find(node_id{old.node()});
  if (next.outgrown() && node != nullptr &&
      placement_conflict(*node, old, next.spec()).code() != reason::NOTHING)
    *next.mutable_runs_as()->mutable_placement() =
        old.runs_as().has_placement() ? old.runs_as().placement() : old.spec().placement();
  else if (next.has_runs_as())
    next.mutable_runs_as()->clear_placement();
  // The change was undone.
  if (!is_unchanged && same_bytes(next.runs_as(), starts)) next.clear_runs_as();
}

void vm_setter::set(const pb::VmSet& given, pb::Answer& answer) {
  const auto tenant = tenant_or_default(given.tenant());
  const auto old = vms_and_nodes.vm(tenant, given.name());
  if (!old) return no_such_vm(tables, answer, tenant, given.name());
  const auto trimmed = level() >= stacks_level && !given.first_boot().empty()
                           ? std::optional{without_known_first_boot(given, *old)}
                           : std::nullopt;
  const auto& request = trimmed ? *trimmed : given;
  pb::Vm next = *old;
  if (!may_change(request, *old, answer) || !change(request, *old, next, answer) ||
      !change_firmware(*this, request, *old, next, answer) || !choose_cpu(request, next, answer))
    return;
  const auto& to = next.spec();
  const demand more{to.tenant(),
                    0,
                    {growth(std::max(old->spec().vcpus(), old->runs_as().vcpus()), to.vcpus()),
                     growth(std::max(old->spec().memory_bytes(), old->runs_as().memory_bytes()),
                            to.memory_bytes()),
                     0}};
  if (!tables.has_capacity(growth(old->spec().ByteSizeLong() + old->next().ByteSizeLong(),
                                  to.ByteSizeLong() + next.next().ByteSizeLong()),
                           answer) ||
      !check_quotas(*this, more, answer) || !keep_or_leave_node(*old, next, answer))
    return;
  record_pending_changes(*old, next);
  update_job_lifetime(request, now(), next);
  reset_health_if_check_changed(*old, next, now());
  if (!same_bytes(to, old->spec()) || !same_bytes(next.next(), old->next())) {
    emit_event(next, now(),
               level() < events_level ? make_reason(reason::CHANGED) : change_between(*old, next));
    record_change(*this, next);
  }
  *answer.mutable_vm() = next;
  vms_and_nodes.put_vm(std::move(next));
}

/// Leaves the settings changed if the disk cannot grow.
void set_and_enlarge(const command_context& w, const pb::VmSet& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto vm = w.vms_and_nodes.vm(tenant, request.name());
  if (!vm) return no_such_vm(w.tables, answer, tenant, request.name());
  if (vm->spec().disk_bytes() == 0)
    return refuse(answer, errc::invalid_state, vm_label(*vm) + " has no system disk to enlarge",
                  "you can attach a disk instead: see `help disk attach`");
  auto others = request;
  others.clear_tenant();
  others.clear_name();
  others.clear_disk_bytes();
  if (others.spec().ByteSizeLong() == 0) others.clear_spec();
  if (others.ByteSizeLong() != 0) vm_setter{w}.set(request, answer);
  if (answer.error() != 0) return;
  pb::Command growing;
  growing.mutable_disk_set()->set_tenant(request.tenant());
  growing.mutable_disk_set()->set_name(request.name());  // a system disk has its VM's name
  growing.mutable_disk_set()->set_bytes(request.disk_bytes());
  if (const auto grown = apply_nested_command(w, growing); grown.error() != 0)
    return set_error(answer, error_in(grown));
  *answer.mutable_vm() = *w.vms_and_nodes.vm(vm_id{vm->id()});
}

/// With a disk size, both changes are tried on a copy first, so that both apply or neither does.
void set_vm(const command_context& w, const pb::VmSet& request, pb::Answer& answer) {
  if (w.level() < vm_set_disk_level || request.disk_bytes() == 0)
    return vm_setter{w}.set(request, answer);
  pb::Answer tried;
  set_and_enlarge(command_context{*scratch_tables(w.tables)}, request, tried);
  if (tried.error() == 0) return set_and_enlarge(w, request, answer);
  answer.MergeFrom(tried);
}

}  // namespace

spec start_settings_of(const spec& s) {
  spec out;
  out.set_vcpus(s.vcpus());
  out.set_memory_bytes(s.memory_bytes());
  *out.mutable_ports() = s.ports();
  return out;
}

void apply_runs_as_report(pb::Vm& vm, const pb::VmReport::One& report, bool is_down) {
  if (is_down || report.started_index() >= vm.next().set_index()) apply_pending_settings(vm);
  forget_former_disconnections(vm);
  if (vm.outgrown()) return;  // it keeps its old settings, even after a crash
  if (report.set_index() >= vm.set_index()) vm.set_taken_index(vm.set_index());
  if (is_down || (report.set_index() >= vm.set_index() && !report.has_runs_as()))
    vm.clear_runs_as();
  else if (report.has_runs_as() && report.set_index() >= vm.set_index())
    *vm.mutable_runs_as() = start_settings_of(report.runs_as());
}

void leave_unsuitable_node(const command_context& w, pb::Vm& vm, reason why) {
  emit_event(vm, w.now(),
             why.code() == reason::NOTHING ? make_reason(reason::HAS_NO_ROOM, {vm.node()})
                                           : std::move(why));
  leave_files(vm, false);
  vm.set_node(0);
  vm.set_generation(vm.generation() + 1);
}

void assign_with_fitting_spec(const command_context& w, pb::Vm& vm, node_id node,
                              const plan_options& options) {
  const bool has_capacity =
      !vm.outgrown() || fits(w.vms_and_nodes.inventory(), vm.spec(), node, options);
  const auto runs_as = vm.runs_as();
  assign(w, vm, node);
  if (has_capacity) return;
  *vm.mutable_runs_as() = runs_as;
  vm.set_outgrown(true);
}

const rule_set& vm_set_rules() {
  using c = pb::Command;
  static const rule_set setting{
      .commands = {
          {c::kVmSetFieldNumber, 1, proposer::client, size_check::asked, replica_effect::attach,
           data_flow::from_images, needs::vm_set, run<&c::vm_set, set_vm>},
          {c::kVmRenameFieldNumber, stacks_level, proposer::client, size_check::not_needed,
           replica_effect::none, data_flow::within_tenant, needs::tenant_operator,
           run<&c::vm_rename, rename_vm>}}};
  return setting;
}

}  // namespace blixard::state
