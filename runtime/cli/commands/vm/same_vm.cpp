#include "runtime/cli/commands/vm/same_vm.hpp"

#include <algorithm>
#include <array>
#include <string>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_pending.hpp"
#include "runtime/cli/commands/vm/vm_devices.hpp"

namespace blixard::cli {
namespace {

using vm_spec = pb::VmSpec;

bool same_bytes(const google::protobuf::MessageLite& a, const google::protobuf::MessageLite& b) {
  return a.SerializeAsString() == b.SerializeAsString();
}

/// Returns true if the existing items include all requested items.
template <class Items>
bool has_all(const Items& there, const Items& asked) {
  return std::all_of(asked.begin(), asked.end(), [&](const auto& item) {
    return std::any_of(there.begin(), there.end(),
                       [&](const auto& have) { return same_bytes(have, item); });
  });
}

/// Returns true if the value was not requested, or equals the existing value.
template <class Value>
bool is_so(const Value& asked, const Value& there) {
  return asked == Value{} || asked == there;
}

bool same_networks(const vm_spec& asked, const vm_spec& there) {
  if (asked.nics().empty()) return true;
  const auto name = [](const pb::NicSpec& nic) {
    return nic.network().empty() ? std::string{"default"} : nic.network();
  };
  const auto is_there = [&](const pb::NicSpec& nic) {
    if (there.nics().empty()) return name(nic) == "default";
    return std::any_of(there.nics().begin(), there.nics().end(),
                       [&](const auto& have) { return name(have) == name(nic); });
  };
  return std::max(there.nics_size(), 1) == asked.nics_size() &&
         std::all_of(asked.nics().begin(), asked.nics().end(), is_there);
}

bool has_macs(const vm_spec& asked, const vm_spec& there) {
  return std::ranges::all_of(asked.nics(), [&](const pb::NicSpec& nic) {
    return nic.mac().empty() ||
           std::ranges::find(there.nics(), nic.mac(), &pb::NicSpec::mac) != there.nics().end();
  });
}

struct row {
  std::string_view flag;
  bool (*is_same)(const vm_spec& asked, const vm_spec& there);
};

constexpr std::array compared_settings{
    row{"--vcpus", [](const vm_spec& a, const vm_spec& t) { return is_so(a.vcpus(), t.vcpus()); }},
    row{"--memory", [](const vm_spec& a,
                       const vm_spec& t) { return is_so(a.memory_bytes(), t.memory_bytes()); }},
    // The disk may have been enlarged since.
    row{"--disk",
        [](const vm_spec& a, const vm_spec& t) { return a.disk_bytes() <= t.disk_bytes(); }},
    row{"--replicas",
        [](const vm_spec& a, const vm_spec& t) { return is_so(a.copies(), t.copies()); }},
    row{"--replica-lag",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.copy_lag_seconds(), t.copy_lag_seconds());
        }},
    row{"--backend",
        [](const vm_spec& a, const vm_spec& t) { return is_so(a.backend(), t.backend()); }},
    row{"--image", [](const vm_spec& a, const vm_spec& t) { return is_so(a.image(), t.image()); }},
    row{"--disk-image",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.qemu().disk_image(), t.qemu().disk_image());
        }},
    row{"--kernel", [](const vm_spec& a,
                       const vm_spec& t) { return is_so(a.qemu().kernel(), t.qemu().kernel()); }},
    row{"--initrd", [](const vm_spec& a,
                       const vm_spec& t) { return is_so(a.qemu().initrd(), t.qemu().initrd()); }},
    row{"--append", [](const vm_spec& a,
                       const vm_spec& t) { return is_so(a.qemu().append(), t.qemu().append()); }},
    row{"--command",
        [](const vm_spec& a, const vm_spec& t) {
          const auto& asked = a.process().argv();
          const auto& has = t.process().argv();
          return asked.empty() || std::equal(asked.begin(), asked.end(), has.begin(), has.end());
        }},
    row{"--env", [](const vm_spec& a,
                    const vm_spec& t) { return has_all(t.process().env(), a.process().env()); }},
    row{"--node",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.placement().node(), t.placement().node());
        }},
    row{"--strategy",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.placement().strategy(), t.placement().strategy());
        }},
    row{"--require",
        [](const vm_spec& a, const vm_spec& t) {
          return has_all(t.placement().constraints(), a.placement().constraints());
        }},
    row{"--anti-affinity",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.placement().anti_affinity_group(), t.placement().anti_affinity_group());
        }},
    row{"--max-per-node",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.placement().max_per_node(), t.placement().max_per_node());
        }},
    row{"--soft",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.placement().soft(), t.placement().soft());
        }},
    row{"--spread",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.placement().spread(), t.placement().spread());
        }},
    row{"--after",
        [](const vm_spec& a, const vm_spec& t) {
          return a.after().empty() || std::ranges::is_permutation(a.after(), t.after());
        }},
    row{"--label",
        [](const vm_spec& a, const vm_spec& t) { return has_all(t.labels(), a.labels()); }},
    row{"--priority",
        [](const vm_spec& a, const vm_spec& t) {
          return !a.has_priority() || a.priority() == t.priority();
        }},
    row{"--no-preempt",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.not_preemptible(), t.not_preemptible());
        }},
    row{"--restart",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.restart().when(), t.restart().when());
        }},
    row{"--restarts",
        [](const vm_spec& a, const vm_spec& t) {
          return !a.restart().has_max_restarts() ||
                 a.restart().max_restarts() == t.restart().max_restarts();
        }},
    row{"--backoff",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.restart().backoff_seconds(), t.restart().backoff_seconds());
        }},
    row{"--health",
        [](const vm_spec& a, const vm_spec& t) {
          return !has_health_check(a) || asks_the_same(a.health(), t.health());
        }},
    row{"--health-interval",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.health().interval_seconds(), t.health().interval_seconds());
        }},
    row{"--health-timeout",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.health().timeout_seconds(), t.health().timeout_seconds());
        }},
    row{"--health-threshold",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.health().threshold(), t.health().threshold());
        }},
    row{"--health-boot",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.health().boot_seconds(), t.health().boot_seconds());
        }},
    row{"--firmware",
        [](const vm_spec& a, const vm_spec& t) {
          return a.firmware() == pb::FIRMWARE_UNKNOWN || firmware_name(a) == firmware_name(t);
        }},
    row{"--cpu", [](const vm_spec& a, const vm_spec& t) { return is_so(a.cpu(), t.cpu()); }},
    row{"--tpm", [](const vm_spec& a, const vm_spec& t) { return is_so(a.tpm(), t.tpm()); }},
    row{"--os", [](const vm_spec& a, const vm_spec& t) { return is_so(a.os(), t.os()); }},
    row{"--hardware",
        [](const vm_spec& a, const vm_spec& t) { return is_so(a.hardware(), t.hardware()); }},
    row{"--stop-timeout",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.stop_timeout_seconds(), t.stop_timeout_seconds());
        }},
    row{"--screen", [](const vm_spec& a,
                       const vm_spec& t) { return !a.has_screen() || a.screen() == t.screen(); }},
    row{"--on-host-stop",
        [](const vm_spec& a, const vm_spec& t) { return a.on_host_stop() == t.on_host_stop(); }},
    row{"--ttl",
        [](const vm_spec& a, const vm_spec& t) { return is_so(a.ttl_seconds(), t.ttl_seconds()); }},
    row{"--on-exit",
        [](const vm_spec& a, const vm_spec& t) { return is_so(a.on_exit(), t.on_exit()); }},
    row{"--port", [](const vm_spec& a, const vm_spec& t) { return has_all(t.ports(), a.ports()); }},
    row{"--publish",
        [](const vm_spec& a, const vm_spec& t) { return has_all(t.publish(), a.publish()); }},
    row{"--network", same_networks},
    row{"--mac", has_macs},
    row{"--uuid", [](const vm_spec& a, const vm_spec& t) { return is_so(a.uuid(), t.uuid()); }},
    row{"--hostname",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.first_boot().hostname(), t.first_boot().hostname());
        }},
    row{"--user",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.first_boot().user(), t.first_boot().user());
        }},
    row{"--password-hash",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.first_boot().password_hash(), t.first_boot().password_hash());
        }},
    row{"--ssh-password",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.first_boot().ssh_password(), t.first_boot().ssh_password());
        }},
    row{"--ssh-key",
        [](const vm_spec& a, const vm_spec& t) {
          const auto& has = t.first_boot().ssh_keys();
          return std::all_of(
              a.first_boot().ssh_keys().begin(), a.first_boot().ssh_keys().end(),
              [&](const auto& key) { return std::find(has.begin(), has.end(), key) != has.end(); });
        }},
    row{"--user-data",
        [](const vm_spec& a, const vm_spec& t) {
          return is_so(a.first_boot().user_data(), t.first_boot().user_data());
        }},
};

/// Returns true if the VM has every requested address.
bool has_addresses(const vm_spec& asked, const pb::Vm& there) {
  return std::all_of(asked.nics().begin(), asked.nics().end(), [&](const pb::NicSpec& nic) {
    return nic.address().empty() ||
           std::any_of(there.nics().begin(), there.nics().end(),
                       [&](const auto& have) { return have.address() == nic.address(); });
  });
}

}  // namespace

std::vector<std::string_view> flags_that_differ(const vm_spec& asked, pb::Vm there) {
  take_next(there);
  // A VM created without --backend is compared by the backend that its node chose.
  if (there.spec().backend() == pb::BACKEND_AUTO)
    there.mutable_spec()->set_backend(there.backend() != pb::BACKEND_AUTO ? there.backend()
                                                                          : asked.backend());
  std::vector<std::string_view> out;
  for (const auto& row : compared_settings)
    if (!row.is_same(asked, there.spec())) out.push_back(row.flag);
  add_differing_devices(asked, there.spec(), out);
  if (!has_addresses(asked, there)) out.emplace_back("--ip");
  return out;
}

}  // namespace blixard::cli
