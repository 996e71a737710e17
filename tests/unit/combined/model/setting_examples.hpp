// An example value for every VM setting.
#pragma once

#include <algorithm>
#include <map>
#include <string>

#include "runtime/model/vm_settings.hpp"

namespace blixard::model {

inline const std::string ssh_key =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl alice";

struct example {
  std::string value;         // differs from the default
  std::string context = {};  // other flags that the VM needs
};

/// Returns a value for the setting. A new row whose value needs more care gets an entry here.
inline example example_of(const vm_setting& s) {
  static const std::map<std::string_view, example> special{
      {"--cpu", {"Nehalem"}},
      {"--replicas", {"3"}},
      {"--backend", {"qemu"}},
      {"--kernel", {"/boot/vmlinuz"}},
      {"--initrd", {"/boot/initrd --kernel /boot/vmlinuz", "--kernel /boot/vmlinuz"}},
      {"--image", {"base"}},
      {"--backing-image", {"/srv/base.raw --disk-image /srv/disk.qcow2"}},
      {"--command", {"'sleep 2'", "--command true"}},
      {"--env", {"A=b", "--command true"}},
      {"--firmware", {"uefi"}},
      {"--os", {"windows", "--image base --memory 4G"}},
      {"--hardware", {"virtio", "--image base --os windows"}},
      {"--new-tpm", {"", "--tpm"}},
      {"--cdrom", {"installer"}},
      {"--boot", {"cdrom", "--cdrom installer"}},
      {"--device", {"dongle"}},
      {"--screen", {"off", "--image base"}},
      {"--services", {"off"}},
      {"--protection", {"on"}},
      {"--uuid", {"4c4c4544-0042-3510-8054-b7c04f4e3432"}},
      {"--node", {"1"}},
      {"--strategy", {"round_robin"}},
      {"--max-per-node", {"2", "--anti-affinity group"}},
      {"--soft", {"", "--anti-affinity group"}},
      {"--spread", {"zone", "--anti-affinity group"}},
      {"--restart", {"always"}},
      {"--on-host-stop", {"shutdown"}},
      {"--on-exit", {"delete"}},
      {"--health", {"tcp:22"}},
      {"--network", {"lab"}},
      {"--ip", {"10.77.0.99"}},
      {"--mac", {"52:54:00:12:34:56"}},
      {"--nic-name", {"ens192"}},
      {"--disconnect", {"default"}},
      {"--hostname", {"www", "--user alice"}},
      {"--ssh-key", {"'" + ssh_key + "'", "--user alice"}},
      {"--network-config", {"network-config", "--user alice"}},
      {"--password-hash", {"'$6$salt$hash'"}},
      {"--ssh-password", {"", "--password-hash '$6$salt$hash'"}},
      {"--user-data", {"user-data"}}};
  static const std::map<syntax, std::string> usual{
      {syntax::toggle, ""},           {syntax::number, "2"},
      {syntax::size, "2G"},           {syntax::rate, "10M"},
      {syntax::seconds, "7"},         {syntax::pair, "zone=a"},
      {syntax::constraint, "zone=a"}, {syntax::host_file, "/srv/disk.raw"},
      {syntax::port, "8080:80"},      {syntax::published_port, "8080:80"}};
  if (special.contains(s.flag)) return special.at(s.flag);
  return {usual.contains(s.parser) ? usual.at(s.parser) : "word",
          s.field.starts_with("health.") ? "--health tcp:22" : ""};
}

inline std::string typed(const vm_setting& s) {
  return " " + std::string{s.flag} + " " + example_of(s).value;
}

/// Returns the command that creates the VM `db` with what the setting needs, but without it.
inline std::string create_without(const vm_setting& s, std::string_view given = {}) {
  const auto context = example_of(s).context;
  const bool has_no_disk = s.backend == backend_rule::selects_process || s.flag == "--disk" ||
                           s.parser == syntax::host_file;
  // If the setting's own words repeat a flag of the context, they replace it.
  const bool is_replaced = !context.empty() &&
                           given.find(context.substr(0, context.find(' ')) + " ") != given.npos &&
                           std::ranges::count(context, ' ') == 1;
  return "vm create db " + std::string{has_no_disk ? "" : "--disk 1G "} +
         (is_replaced ? "" : context) + std::string{given};
}

}  // namespace blixard::model
