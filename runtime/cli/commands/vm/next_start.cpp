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

struct labelled_change {
  const model::vm_setting& setting;
  std::string upcoming;  // see setting_text()
};

/// Returns the pending changes of the settings that have a label.
std::vector<labelled_change> labelled_changes(const pb::Vm& vm) {
  std::vector<labelled_change> out;
  if (!vm.has_next()) return out;
  auto next = vm;
  apply_pending_settings(next);
  for (const auto& setting : model::vm_settings())
    if (!setting.label.empty())
      if (auto text = setting_text(setting, next.spec()); text != setting_text(setting, vm.spec()))
        out.push_back({setting, std::move(text)});
  return out;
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
  for (const auto& [setting, text] : labelled_changes(vm))
    to.append_change((text.empty() ? "no " : "") + std::string{setting.label} +
                     (text.empty() || setting.parser == model::syntax::toggle ? "" : " " + text));
  if (next.has_screen()) to.append_change(next.screen() ? "a screen" : "no screen");
  const auto& next_boot = next.qemu();
  if (next.has_qemu()) {
    to.add(next_boot.kernel() != current.qemu().kernel(), "kernel ", next_boot.kernel(),
           current.qemu().kernel());
    to.add(next_boot.initrd() != current.qemu().initrd(), "initrd ", next_boot.initrd(),
           current.qemu().initrd());
    to.add(next_boot.append() != current.qemu().append(), "append ", next_boot.append(),
           current.qemu().append());
  }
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
  if (const auto devices = next_devices_text(vm); !devices.empty()) out.append_change(devices);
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
  for (const auto& [setting, text] : labelled_changes(vm))
    out[setting.api_name()] =
        setting.parser == model::syntax::toggle ? json(!text.empty()) : json(text);
  if (next.has_screen()) out["screen"] = next.screen();
  pb::Vm upcoming;
  *upcoming.mutable_nics() = next.nics();
  if (!next.nics().empty()) out["nics"] = nics_json(upcoming);
  if (next.has_qemu()) {
    out["kernel"] = next.qemu().kernel();
    out["initrd"] = next.qemu().initrd();
    out["append"] = next.qemu().append();
  }
  add_next_devices(vm, out);
  if (!next.has_process()) return out;
  const auto& argv = next.process().argv();
  out["command"] = json(std::vector(argv.begin(), argv.end()));
  out["env"] = labels_json(next.process().env());
  return out;
}

}  // namespace blixard::cli
