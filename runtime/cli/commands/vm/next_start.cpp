#include "runtime/cli/commands/vm/next_start.hpp"

#include "messages/domain/vm_pending.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "runtime/cli/commands/vm/vm_cpu.hpp"
#include "runtime/cli/commands/vm/vm_devices.hpp"
#include "runtime/cli/commands/vm/vm_network.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

/// Builds a comma-separated list of pending changes, most in the form "NEW instead of CURRENT".
class changes {
 public:
  void add(bool differs, const std::string& what, const std::string& upcoming,
           const std::string& now) {
    const auto or_none = [](const std::string& value) { return value.empty() ? "none" : value; };
    if (differs) append_change(what + or_none(upcoming) + " instead of " + or_none(now));
  }
  void append_change(const std::string& change) { text_ += (text_.empty() ? "" : ", ") + change; }
  [[nodiscard]] const std::string& text() const noexcept { return text_; }

 private:
  std::string text_;
};

std::string forwarded_ports_text(const pb::VmSpec& spec) {
  std::string out;
  for (const auto& p : spec.ports())
    out +=
        (out.empty() ? "" : ", ") + std::to_string(p.host()) + " -> " + std::to_string(p.guest());
  return out;
}

std::string command_line_text(const pb::ProcessImage& process) {
  std::string out;
  for (const auto& v : process.env()) out += quote_word(v.key() + "=" + v.value()) + " ";
  for (const auto& word : process.argv()) out += quote_word(word) + " ";
  if (!out.empty()) out.pop_back();
  return out;
}

/// Calls `f(setting, spec of the next start)` for each setting with a label whose change is
/// pending.
template <class F>
void each_labelled_change(const pb::Vm& vm, F f) {
  if (!vm.has_next()) return;
  auto next = vm;
  apply_pending_settings(next);
  for (const auto& setting : model::vm_settings())
    if (!setting.label.empty() && setting.change == model::effect::next_start &&
        setting_text(setting, next.spec()) != setting_text(setting, vm.spec()))
      f(setting, next.spec());
}

/// Adds the changes to vCPUs, memory and ports that the node could not apply to the running VM.
void add_resource_changes(const pb::Vm& vm, changes& to) {
  if (!vm.has_runs_as()) return;
  const auto& current = vm.runs_as();
  const auto& pending = vm.spec();
  if (current.vcpus() != pending.vcpus())
    to.append_change(std::to_string(pending.vcpus()) + " vcpus instead of " +
                     std::to_string(current.vcpus()));
  if (current.memory_bytes() != pending.memory_bytes())
    to.append_change(format_size(pending.memory_bytes()) + " of memory instead of " +
                     format_size(current.memory_bytes()));
  to.add(forwarded_ports_text(current) != forwarded_ports_text(pending), "ports ",
         forwarded_ports_text(pending), forwarded_ports_text(current));
}

/// Adds the changes that always require a restart.
void add_restart_changes(const pb::Vm& vm, changes& to) {
  const auto& current = vm.spec();
  const auto& next = vm.next();
  if (next.copies() != 0)
    to.append_change(std::to_string(next.copies()) +
                     (next.copies() == 1 ? " disk replica" : " disk replicas"));
  to.add(next.has_copy_lag_seconds(), "replica lag ",
         std::to_string(next.copy_lag_seconds()) + " s",
         std::to_string(current.copy_lag_seconds()) + " s");
  pb::Vm upcoming;
  *upcoming.mutable_nics() = next.nics();
  const auto has_chosen_mac = [](const pb::Vm& one) {
    return std::ranges::any_of(one.nics(), [](const auto& nic) { return !nic.made_mac().empty(); });
  };
  const bool has_other_macs = !next.nics().empty() &&
                              (has_chosen_mac(upcoming) || has_chosen_mac(vm)) &&
                              macs_text(upcoming) != macs_text(vm);
  const bool has_other_addresses = addresses_text(upcoming) != addresses_text(vm);
  bool has_other_ipv6 = false;
  for (int n = 0; !has_other_addresses && n < next.nics_size(); ++n) {
    const auto& now = vm.nics(n).address6();
    has_other_ipv6 = has_other_ipv6 || next.nics(n).address6() != now;
    to.add(next.nics(n).address6() != now, "address ", next.nics(n).address6(), now);
  }
  const bool has_other_names =
      !next.nics().empty() && nic_names_text(upcoming) != nic_names_text(vm);
  to.add(has_other_names, "NIC name ", nic_names_text(upcoming), nic_names_text(vm));
  to.add(!next.nics().empty() &&
             (has_other_addresses || !(has_other_macs || has_other_ipv6 || has_other_names)),
         "address ", addresses_text(upcoming), addresses_text(vm));
  to.add(has_other_macs, "MAC address ", macs_text(upcoming), macs_text(vm));
  if (next.boot_index() != 0) to.append_change("the changed guest settings");
  each_labelled_change(vm, [&](const model::vm_setting& setting, const pb::VmSpec& pending) {
    const std::string label{setting.label};
    const auto value_of = [&](const pb::VmSpec& spec) {
      const auto text = setting_text(setting, spec);
      return text.empty() && setting.parser != model::syntax::text ? setting.shown_default() : text;
    };
    if (setting.parser == model::syntax::toggle)
      to.append_change(value_of(pending).empty() ? "no " + label : label);
    else
      to.add(true, label + " ", value_of(pending), value_of(current));
  });
  if (next.has_screen()) to.append_change(next.screen() ? "a screen" : "no screen");
  to.add(next.has_process(), "command ", command_line_text(next.process()),
         command_line_text(current.process()));
}

}  // namespace

std::string next_start_text(const pb::Vm& vm) {
  changes out;
  if (vm.desired() == pb::DESIRED_DELETED) return {};  // a deleted VM does not start again
  add_resource_changes(vm, out);
  if (const auto cpu = next_cpu_text(vm); !cpu.empty()) out.append_change(cpu);
  add_restart_changes(vm, out);
  if (const auto drives = next_drives_text(vm); !drives.empty()) out.append_change(drives);
  if (vm.outgrown() && vm.node() != 0 && vm.desired() != pb::DESIRED_STOPPED)
    out.append_change("on another node: '" +
                      command_about("vm restart", vm.spec().tenant(), vm.spec().name()) +
                      "' migrates the VM");
  return out.text();
}

json next_start_json(const pb::Vm& vm) {
  if (!vm.has_next()) return nullptr;
  const auto& next = vm.next();
  json out = json::object();
  if (next.copies() != 0) out["copies"] = next.copies();
  if (next.has_copy_lag_seconds()) out["copy_lag_seconds"] = next.copy_lag_seconds();
  each_labelled_change(vm, [&](const model::vm_setting& setting, const pb::VmSpec& pending) {
    out[setting.api_name()] = setting_json(setting, pending);
  });
  if (next.has_screen()) out["screen"] = next.screen();
  pb::Vm upcoming;
  *upcoming.mutable_nics() = next.nics();
  if (!next.nics().empty()) out["nics"] = nics_json(upcoming);
  if (next.has_qemu()) {  // these keys always appear together
    out["kernel"] = next.qemu().kernel();
    out["initrd"] = next.qemu().initrd();
    out["append"] = next.qemu().append();
  }
  if (const auto& drives = next.devices().cdroms(); !next_drives_text(vm).empty())
    out["cdroms"] = json(std::vector(drives.begin(), drives.end()));
  if (!next.has_process()) return out;
  const auto& argv = next.process().argv();
  out["command"] = json(std::vector(argv.begin(), argv.end()));
  out["env"] = labels_json(next.process().env());
  return out;
}

}  // namespace blixard::cli
