// Plans one VM: its creation, its changes, its replacement, its state and its restart.
#include <algorithm>
#include <array>

#include "messages/domain/firmware.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_job.hpp"
#include "messages/domain/vm_pending.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/stacks/object_plan.hpp"
#include "runtime/cli/commands/vm/next_start.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/model/known_images.hpp"

namespace blixard::cli {
namespace {

using model::effect;

const key_spec& vm_key_named(std::string_view name) {
  return *section_of(pb::ObjectRef::VM).key(name);
}

/// Returns the length of the longest chain of declared VMs that this one starts after. The cluster
/// refuses a cycle, and a chain as long as the limit.
int start_depth(plan_context& context, const object_id& vm, int calls = 0) {
  constexpr int calls_max = 1000;
  const auto declared = context.declared.find(vm);
  if (declared == context.declared.end() || calls == calls_max) return -1;
  const auto [known, is_new] = context.start_depths.try_emplace(vm, 0);
  const auto after = declared->second->values.find("after");
  if (is_new && after != declared->second->values.end())
    for (const auto& name : after->second)
      known->second =
          std::max(known->second, 1 + start_depth(context, {vm.kind, vm.tenant, name}, calls + 1));
  return known->second;
}

/// The state of a VM that `cluster power-off` has stopped. It counts as running for the key
/// `state`.
constexpr const char* until_power_on = "stopped until power-on";

/// Returns the VM's state in the words of the key `state`.
std::string declared_state_of(const pb::Vm& vm) {
  if (vm.has_after_power_on() && vm.desired() == pb::DESIRED_STOPPED) return until_power_on;
  if (vm.has_suspension()) return "suspended";
  if (vm.desired() == pb::DESIRED_PAUSED) return "paused";
  if (vm.desired() == pb::DESIRED_STOPPED)
    return vm.why().code() == pb::Why::FINISHED ? "finished" : "stopped";
  return vm.phase() == pb::PHASE_FAILED ? "failed" : "running";
}

/// Returns the value with which `vm set` restores the default of a setting that has no undo flag.
std::string reset_value_of(const key_spec& key) {
  for (const auto& choice : split_choices(key.of_vm->choices))
    if (choice.ends_with("=0")) return choice.substr(0, choice.find('='));
  return key.by_default.empty() ? std::string{key.of_vm->none} : key.by_default;
}

class vm_planner {
 public:
  explicit vm_planner(object_plan& plan) : plan_(plan), context_(plan.context) {
    const auto given = value_in(plan.declared->values, "state");
    state_ = given.empty() ? "running" : given;
    is_state_given_ = !given.empty();
  }

  build::checked run() {
    if (const auto choices = vm_key_named("state").flag.choices;
        std::ranges::count(split_choices(choices), state_) == 0)
      return plan_.refusal("state: " + build::quoted(state_) + " is not a valid choice",
                           "one of running, stopped, any", errc::invalid_argument);
    if (plan_.existing == nullptr) return create(plan_.creation_values());
    keep_inherited_settings();
    const auto fixed = unchangeable_settings();
    // User data and a user's account exclude each other.
    if (fixed.empty() && omits("user_data") &&
        (plan_.changes("user") || plan_.changes("password_hash")))
      return secret_refusal("user_data");
    if (fixed.empty() && omits("password_hash") && plan_.changes("user_data"))
      return secret_refusal("password_hash");
    if (fixed.empty()) return change(*plan_.existing->vm);
    if (context_.options.replace.contains(plan_.id)) return replace();
    std::string keys;
    for (const auto& key : fixed)
      keys += (keys.empty() ? "" : ", ") + key + (key == "disk" ? " (it can only grow)" : "");
    return plan_.refusal(keys + " cannot be changed in place",
                         present_values_hint(fixed) + "--replace " +
                             shown_name(plan_.id.tenant, plan_.id.name) +
                             " creates the VM again, and moves the old one to the trash");
  }

  /// `state` may be any word that this reports, so that a client can send back what it has read.
  void compare() {
    keep_inherited_settings();
    if (!unchangeable_settings().empty()) plan_.change.set_action(pb::Plan::REPLACE);
    const auto& vm = *plan_.existing->vm;
    const auto has = declared_state_of(vm);
    const bool differs = state_ == "running"   ? must_start(vm)
                         : state_ == "stopped" ? must_stop(vm)
                                               : state_ != "any" && state_ != has;
    if (differs) note_state(has);
  }

 private:
  [[nodiscard]] bool must_start(const pb::Vm& vm) const {
    const auto has = declared_state_of(vm);
    // A job that has ended is not run again, unless the file says so.
    const bool has_ended =
        has == "finished" || (has == "failed" && vm.spec().restart().when() == pb::RESTART_NEVER &&
                              !plan_.changes("restart"));
    return state_ == "running" && has != "running" && has != until_power_on &&
           (!has_ended || is_state_given_);
  }

  [[nodiscard]] bool must_stop(const pb::Vm& vm) const {
    return state_ == "stopped" &&
           (vm.desired() != pb::DESIRED_STOPPED || declared_state_of(vm) == until_power_on);
  }

  /// A clone has settings from its snapshot, and a restored VM no image of its own.
  void keep_inherited_settings() {
    const auto& spec = plan_.existing->vm->spec();
    const auto* image = context_.cluster.image(spec.image());
    const bool is_clone =
        spec.image().find('@') != std::string::npos || (image && image->has_source());
    const auto keep = [&](const char* key) {
      plan_.wanted.erase(key);
      if (plan_.current.contains(key)) plan_.wanted[key] = plan_.current[key];
    };
    const auto is_omitted = [&](const char* key) { return !plan_.declared->values.contains(key); };
    for (const char* key : {"kernel", "initrd", "append", "tpm", "os", "hardware", "stop_timeout"})
      if (is_clone && is_omitted(key)) keep(key);
    const bool has_memory = image != nullptr && image->has_memory();
    for (const char* key : {"vcpus", "memory", "cpu", "cdrom"})
      if (has_memory && is_omitted(key)) keep(key);
    for (const auto& key : section_of(pb::ObjectRef::VM).keys)
      if (has_memory && key.of_vm != nullptr && key.of_vm->warm == model::warm_rule::saved &&
          is_omitted(key.name.c_str()))
        keep(key.name.c_str());
    // Earlier releases gave the general default to the VMs of known images too.
    if (is_omitted("memory") && model::find_known_image(spec.image()) != nullptr &&
        spec.memory_bytes() == vm_key_named("memory").of_vm->default_value)
      keep("memory");
    if (is_temporary_image(spec.image())) keep("image");
    if (!plan_.current.contains("backend")) keep("backend");  // no node has chosen one yet
    if (is_omitted("replicas") && !spec.qemu().disk_image().empty()) keep("replicas");
    // The cluster gives a disk two replicas, unless it cannot be replicated.
    if (is_omitted("replicas") && spec.disk_bytes() != 0 && spec.backend() != pb::BACKEND_PROCESS &&
        spec.qemu().disk_image().empty())
      plan_.wanted["replicas"] = {"2"};
    plan_.list_settings();
  }

  [[nodiscard]] std::string present_values_hint(const std::vector<std::string>& keys) const {
    std::string out;
    for (const auto& key : keys) {
      const auto value = value_in(plan_.current, key);
      out += out.empty() ? "to keep the VM, " : " and ";
      out += value.empty()                 ? "remove " + key
             : vm_key_named(key).is_secret ? "omit " + key
                                           : "write `" + key + ": " + printable(value) + "`";
    }
    return out + "; otherwise, ";
  }

  [[nodiscard]] std::vector<std::string> unchangeable_settings() const {
    const auto& vm = *plan_.existing->vm;
    std::vector<std::string> out;
    for (const auto& setting : plan_.change.settings()) {
      const auto& key = setting.key();
      const auto when = vm_key_named(key).of_vm->change;
      const bool is_fixed =
          (when == effect::never && key != "pool") ||
          (when == effect::first_boot &&
           (has_read_seed(vm) || (setting.is_secret() && !plan_.wanted.contains(key)))) ||
          (key == "command" && setting.before().empty() != setting.after().empty()) ||
          (key == "disk" &&
           (vm.spec().disk_bytes() == 0 || bytes_in(plan_.wanted, key) < vm.spec().disk_bytes()));
      if (is_fixed) out.push_back(key);
    }
    return out;
  }

  build::checked create(settings values) {
    // An interrupted run may have begun to delete a VM with this name.
    if (const auto* old = context_.cluster.find(plan_.id); old && plan_.existing == nullptr) {
      if (auto ok = plan_vm_deletion(plan_); !ok) return ok;
      plan_.change.set_action(pb::Plan::CREATE);
    }
    // A VM waits only for one that is starting, and that one may have to get its disks first.
    const bool starts_later = state_ != "stopped" && (context_.vms_with_disks.contains(plan_.id) ||
                                                      values.contains("after"));
    if (state_ == "stopped" || starts_later) values["stopped"] = {"true"};
    if (is_state_given_) note_state({});
    auto stage = settings_stage();
    stage.part = 2;
    auto ok = run_with_order(stage, "vm create", std::move(values));
    if (ok && starts_later) ok = plan_.run(start_stage(), "vm start");
    if (state_ != "stopped") await_running();
    return ok;
  }

  [[nodiscard]] plan_stage start_stage() const {
    return {plan_phase::start, start_depth(context_, plan_.id)};
  }

  /// To make room, declared addresses are taken before the cluster chooses any.
  [[nodiscard]] plan_stage settings_stage() const {
    constexpr int addresses_first = -1000;
    if (!context_.options.makes_room) return {plan_phase::vms, start_depth(context_, plan_.id)};
    const bool has_address = plan_.declared->values.contains("ip") ||
                             plan_.declared->values.contains("mac") ||
                             (plan_.existing != nullptr && gives_address_away(plan_));
    return {plan_phase::vms,
            has_address ? addresses_first + address_round(context_, plan_.id) : -1};
  }

  /// A VM that `after` names must exist, so that setting waits if the command comes early.
  build::checked run_with_order(plan_stage stage, std::string_view command, settings values) {
    settings order;
    if (stage.round < 0 && values.contains("after")) order.insert(values.extract("after"));
    auto ok = values.empty() && command == "vm set" ? build::checked{}
                                                    : plan_.run(stage, command, values);
    if (ok && command == "vm set" && !values.empty() &&
        (plan_.changes("label") || plan_.changes("network")))
      plan_.last_step().needs_deny_rules = context_.changes_selected_vms = true;
    if (ok && !order.empty())
      ok = plan_.run({plan_phase::vms, start_depth(context_, plan_.id)}, "vm set", order);
    return ok;
  }

  [[nodiscard]] bool leaves_old_network() const {
    return std::ranges::any_of(values_in(plan_.current, "network"), [&](const std::string& name) {
      return context_.old_networks.contains(name);
    });
  }

  /// Gives up what other objects are going to take, before the rest of its changes.
  build::checked release() {
    settings values;
    for (const auto& [key, undo] :
         {std::pair{"publish", "no_published_ports"}, {"port", "no_ports"}}) {
      auto ports = ports_that_stay(plan_, key);
      if (ports == values_in(plan_.current, key)) continue;
      values[undo] = {"true"};
      if (!ports.empty()) values[key] = std::move(ports);
    }
    const auto number = [](const settings& all) {
      return parse_unsigned(value_in(all, "vcpus")).value_or(0);
    };
    if (plan_.changes("memory") &&
        bytes_in(plan_.wanted, "memory") < bytes_in(plan_.current, "memory"))
      values["memory"] = plan_.wanted["memory"];
    if (plan_.changes("vcpus") && number(plan_.wanted) < number(plan_.current))
      values["vcpus"] = plan_.wanted["vcpus"];
    if (leaves_old_network()) values["network"] = {std::string{default_network}};
    return values.empty() ? build::checked{} : plan_.run({plan_phase::release}, "vm set", values);
  }

  [[nodiscard]] bool omits(const std::string& key) const {
    return plan_.current.contains(key) && !plan_.declared->values.contains(key);
  }

  [[nodiscard]] tl::unexpected<error> secret_refusal(const std::string& key) const {
    return plan_.refusal("it would lose its " + key + ", which the file omits",
                         "add the secret, or `" + key + ": \"\"` to do without it");
  }

  /// The new VM has only what the file says, so that a later run can still create it. Even the
  /// trash does not keep secrets.
  build::checked replace() {
    for (const auto& key : section_of(pb::ObjectRef::VM).keys)
      if (key.is_secret && omits(key.name)) return secret_refusal(key.name);
    for (const auto& [key, usual] : {std::pair{"disk", ""},
                                     {"pool", "default"},
                                     {"firmware", "bios"},
                                     {"uuid", ""},
                                     {"ip", ""},
                                     {"mac", ""},
                                     {"nic_name", ""}})
      if (omits(key) && value_in(plan_.current, key) != usual) plan_.wanted.erase(key);
    plan_.list_settings();
    for (const auto& disk : plan_.existing->vm->disks())
      if (const object_id id{pb::ObjectRef::DISK, plan_.id.tenant, disk.name()};
          context_.cluster.find(id) != nullptr && !context_.declared.contains(id))
        context_.plan.summary.add_notes(id.label() + " is not declared, and will be detached");
    if (auto ok = plan_vm_deletion(plan_); !ok) return ok;
    plan_.change.set_action(pb::Plan::REPLACE);
    is_state_given_ = false;
    return create(plan_.creation_values());
  }

  /// Returns the flags of `vm set`. A list is replaced, and not merged with the VM's.
  [[nodiscard]] settings set_values() const {
    settings out;
    for (const auto& setting : plan_.change.settings()) {
      const auto& key = vm_key_named(setting.key());
      if (key.of_vm == nullptr || key.name == "disk" || key.name == "pool") continue;
      const auto undo = key.of_vm->clear.flag;
      const auto values = plan_.wanted.find(key.name);
      const bool is_removed = values == plan_.wanted.end();
      if (!undo.empty() && (is_removed || key.of_vm->is_merged()))
        out[key_of_flag(undo)] = {"true"};
      if (!is_removed) out[key.name] = values->second;
      if (is_removed && undo.empty()) out[key.name] = {reset_value_of(key)};
    }
    for (const auto& setting : plan_.change.settings())
      for (const auto& [name, values] : plan_.declared->values)
        if (const auto* one = vm_key_named(setting.key()).of_vm, *other = vm_key_named(name).of_vm;
            one != nullptr && other != nullptr && out.contains(setting.key()) &&
            plan_.wanted.contains(name) && one->takes_along(*other))
          out[name] = values;
    while (out.contains("nic_name") &&
           out["nic_name"].size() < values_in(plan_.wanted, "network").size())
      out["nic_name"].emplace_back("auto");
    if (out.contains("no_anti_affinity"))
      for (const char* key : {"max_per_node", "no_soft", "no_spread"}) out.erase(key);
    if (value_in(out, "kernel").empty()) out.erase("initrd");
    if (value_in(out, "tpm") == "false") out.erase("no_tpm");
    return out;
  }

  /// Marks the settings that the running VM does not get at once, and returns the latest effect.
  effect mark_restarts() {
    auto latest = effect::immediately;
    for (auto& setting : *plan_.change.mutable_settings()) {
      const auto& key = setting.key();
      const auto& row = *vm_key_named(key).of_vm;
      const bool is_first_seed =
          row.field.starts_with("first_boot.") && !has_read_seed(*plan_.existing->vm);
      const auto when = key == "pool"   ? effect::next_start
                        : is_first_seed ? effect::when_stopped
                                        : row.change;
      if (when == effect::immediately) continue;
      setting.set_restart(when == effect::when_possible ? pb::Plan::MAY_NEED_RESTART
                                                        : pb::Plan::NEEDS_RESTART);
      latest = std::max(latest, when);
    }
    return latest;
  }

  build::checked set(plan_stage stage) {
    auto ok = run_with_order(stage, "vm set", set_values());
    ++stage.part;
    // The VM's own disk has the VM's name.
    if (ok && plan_.changes("pool"))
      ok = plan_.run(stage, "disk move", {{"pool", plan_.wanted["pool"]}});
    if (ok && plan_.changes("disk"))
      ok = plan_.run(stage, "disk set", {{"size", plan_.wanted["disk"]}});
    return ok;
  }

  build::checked change(const pb::Vm& vm) {
    const auto has = declared_state_of(vm);
    const bool has_changes = !plan_.change.settings().empty();
    const bool needs_start = must_start(vm);
    // A guest keeps its addresses and forwarded ports until it stops.
    const bool is_in_the_way = context_.options.makes_room && vm.desired() != pb::DESIRED_STOPPED &&
                               state_ != "stopped" &&
                               (leaves_old_network() || gives_address_away(plan_));
    if (is_in_the_way && (!context_.options.restart || state_ == "any"))
      return plan_.refusal(
          "it has to stop before another object can get its address, port or subnet",
          "with `state: running`, --restart stops the VM for that");
    // A failed VM is stopped first, because some changes are possible only then.
    const bool stops =
        is_in_the_way || (needs_start && has == "failed" && has_changes) || must_stop(vm);
    const bool starts = needs_start || (is_in_the_way && has == "running");
    const bool keeps_running = (!stops && (has == "running" || has == "paused")) ||
                               (has == "suspended" && starts && !stops);
    const auto latest = keeps_running ? mark_restarts() : effect::immediately;
    const bool restarts = context_.options.restart && keeps_running &&
                          (has == "running" || starts) &&
                          (latest != effect::immediately || has_pending_changes(vm));
    // With `any`, the run after an interrupted one would not start the VM again.
    if (latest >= effect::when_stopped && (!restarts || state_ == "any"))
      return plan_.refusal("some of its changes are possible only while it is stopped",
                           "with `state: running`, --restart stops the VM for them");
    build::checked ok;
    if (stops)
      ok = stop({plan_phase::stop});
    else if (vm.phase() == pb::PHASE_STOPPING && !vm.has_suspension())
      plan_.await({plan_phase::stop, 0, 1}, plan_.id, vm_goal::stopped);
    if (ok && context_.options.makes_room) ok = release();
    if (ok && latest < effect::when_stopped) ok = set(settings_stage());
    if (ok && starts)
      ok = plan_.run(start_stage(),
                     !stops && (has == "paused" || has == "suspended") ? "vm resume" : "vm start");
    if (restarts && has == "suspended") {
      plan_.await({plan_phase::start, start_stage().round, 1}, plan_.id, vm_goal::running);
      plan_.can_be_tried = false;
    }
    if (ok && restarts) ok = restart(latest, has_pending_changes(vm));
    if (is_in_the_way) plan_.change.set_restarts(true);
    if ((stops || starts) && has != state_) note_state(has);
    const bool will_run = starts || (!stops && has == "running" && state_ == "running");
    if (will_run && (has_changes || starts || !is_running_healthy(vm))) await_running();
    if (will_run && !restarts) group().others.push_back(plan_.id);
    if (keeps_running && !restarts) plan_.note_live_move();
    if (!stops && !restarts && (keeps_running || has == "suspended"))
      note_networks_left_later(plan_, vm);
    if (keeps_running && !restarts && (latest == effect::next_start || has_pending_changes(vm)))
      context_.pending.add(shown_name(vm.spec()));
    return ok;
  }

  build::checked stop(plan_stage stage) {
    plan_.await({stage.phase, stage.round, stage.part + 1}, plan_.id, vm_goal::stopped);
    return plan_.run(stage, "vm stop");
  }

  /// Round N restarts the Nth VM of each anti-affinity group. VMs of no group are all in the first.
  build::checked restart(effect latest, bool is_pending) {
    const int round = plan_.wanted.contains("anti_affinity") ? group().restarted++ : 0;
    const auto part = [&](int n) { return plan_stage{plan_phase::restart, round, n}; };
    plan_.change.set_restarts(true);
    plan_.await(part(6), plan_.id, vm_goal::running);
    if (latest >= effect::when_stopped)
      return stop(part(1)).and_then([&] { return set(part(3)); }).and_then([&] {
        return plan_.run(part(5), "vm start");
      });
    plan_.await(part(0), plan_.id, vm_goal::updated);
    return plan_.run(part(1), "vm restart").map([&] {
      plan_.last_step().only_if_pending = latest != effect::next_start && !is_pending;
    });
  }

  plan_context::vm_group& group() {
    return context_.groups[{plan_.id.tenant, value_in(plan_.wanted, "anti_affinity")}];
  }

  void await_running() { plan_.await({plan_phase::await}, plan_.id, vm_goal::running); }

  void note_state(const std::string& before) {
    auto& setting = *plan_.change.add_settings();
    setting.set_key("state");
    if (!before.empty()) setting.add_before(before);
    setting.add_after(state_);
  }

  object_plan& plan_;
  plan_context& context_;
  std::string state_;
  bool is_state_given_ = false;
};

}  // namespace

bool has_pending_changes(const pb::Vm& vm) {
  return !next_start_text(vm).empty() || std::ranges::any_of(vm.disks(), [](const pb::Disk& disk) {
    return disk.guest_bytes() != 0 || std::ranges::any_of(disk.copies(), &pb::Disk::Copy::has_move);
  });
}

build::checked plan_vm(object_plan& vm) { return vm_planner{vm}.run(); }

void compare_vm(object_plan& vm) { vm_planner{vm}.compare(); }

build::checked plan_vm_deletion(object_plan& vm) {
  vm.change.set_action(pb::Plan::DELETE);
  // A pruned VM outlasts its successor's start, unless it has something that only one can have.
  const auto& old = *vm.context.cluster.find(vm.id)->vm;
  const auto is_named = [](const pb::Disk& disk) {
    return !disk.name().empty() && !is_firmware(disk);
  };
  const bool is_in_the_way =
      vm.declared != nullptr || has_to_go_first(vm) || std::ranges::any_of(old.disks(), is_named) ||
      !old.joining().empty() || !old.spec().devices().empty() ||
      !old.spec().qemu().disk_image().empty() || !old.spec().first_boot().network_config().empty();
  const auto phase = is_in_the_way ? plan_phase::delete_first : plan_phase::delete_vms;
  vm.context.deleted_vms.insert(vm.id);
  vm.context.changes_selected_vms = true;
  vm.await({phase, 1}, vm.id, vm_goal::deleted);
  // An interrupted run may have begun the deletion.
  return vm.existing == nullptr ? build::checked{} : vm.run({phase}, "vm delete");
}

}  // namespace blixard::cli
