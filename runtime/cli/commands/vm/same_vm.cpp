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
bool has_all(const Items& existing, const Items& requested) {
  return std::all_of(requested.begin(), requested.end(), [&](const auto& item) {
    return std::any_of(existing.begin(), existing.end(),
                       [&](const auto& have) { return same_bytes(have, item); });
  });
}

/// Returns true if the value was not requested, or equals the existing value.
template <class Value>
bool unset_or_equal(const Value& requested, const Value& existing) {
  return requested == Value{} || requested == existing;
}

bool same_networks(const vm_spec& requested, const vm_spec& existing) {
  if (requested.nics().empty()) return true;
  const auto name = [](const pb::NicSpec& nic) {
    return nic.network().empty() ? std::string{"default"} : nic.network();
  };
  const auto is_present = [&](const pb::NicSpec& nic) {
    if (existing.nics().empty()) return name(nic) == "default";
    return std::any_of(existing.nics().begin(), existing.nics().end(),
                       [&](const auto& have) { return name(have) == name(nic); });
  };
  return std::max(existing.nics_size(), 1) == requested.nics_size() &&
         std::all_of(requested.nics().begin(), requested.nics().end(), is_present);
}

bool has_macs(const vm_spec& requested, const vm_spec& existing) {
  return std::ranges::all_of(requested.nics(), [&](const pb::NicSpec& nic) {
    return nic.mac().empty() || std::ranges::find(existing.nics(), nic.mac(), &pb::NicSpec::mac) !=
                                    existing.nics().end();
  });
}

struct row {
  std::string_view flag;
  bool (*is_same)(const vm_spec& requested, const vm_spec& existing);
};

constexpr std::array compared_settings{
    row{"--vcpus",
        [](const vm_spec& a, const vm_spec& t) { return unset_or_equal(a.vcpus(), t.vcpus()); }},
    row{"--memory",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.memory_bytes(), t.memory_bytes());
        }},
    // The disk may have been enlarged since.
    row{"--disk",
        [](const vm_spec& a, const vm_spec& t) { return a.disk_bytes() <= t.disk_bytes(); }},
    row{"--replicas",
        [](const vm_spec& a, const vm_spec& t) { return unset_or_equal(a.copies(), t.copies()); }},
    row{"--replica-lag",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.copy_lag_seconds(), t.copy_lag_seconds());
        }},
    row{"--backend", [](const vm_spec& a,
                        const vm_spec& t) { return unset_or_equal(a.backend(), t.backend()); }},
    row{"--image",
        [](const vm_spec& a, const vm_spec& t) { return unset_or_equal(a.image(), t.image()); }},
    row{"--disk-image",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.qemu().disk_image(), t.qemu().disk_image());
        }},
    row{"--kernel",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.qemu().kernel(), t.qemu().kernel());
        }},
    row{"--initrd",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.qemu().initrd(), t.qemu().initrd());
        }},
    row{"--append",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.qemu().append(), t.qemu().append());
        }},
    row{"--command",
        [](const vm_spec& a, const vm_spec& t) {
          const auto& requested = a.process().argv();
          const auto& has = t.process().argv();
          return requested.empty() ||
                 std::equal(requested.begin(), requested.end(), has.begin(), has.end());
        }},
    row{"--env", [](const vm_spec& a,
                    const vm_spec& t) { return has_all(t.process().env(), a.process().env()); }},
    row{"--node",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.placement().node(), t.placement().node());
        }},
    row{"--strategy",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.placement().strategy(), t.placement().strategy());
        }},
    row{"--require",
        [](const vm_spec& a, const vm_spec& t) {
          return has_all(t.placement().constraints(), a.placement().constraints());
        }},
    row{"--anti-affinity",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.placement().anti_affinity_group(),
                                t.placement().anti_affinity_group());
        }},
    row{"--max-per-node",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.placement().max_per_node(), t.placement().max_per_node());
        }},
    row{"--soft",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.placement().soft(), t.placement().soft());
        }},
    row{"--spread",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.placement().spread(), t.placement().spread());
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
          return unset_or_equal(a.not_preemptible(), t.not_preemptible());
        }},
    row{"--restart",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.restart().when(), t.restart().when());
        }},
    row{"--restarts",
        [](const vm_spec& a, const vm_spec& t) {
          return !a.restart().has_max_restarts() ||
                 a.restart().max_restarts() == t.restart().max_restarts();
        }},
    row{"--backoff",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.restart().backoff_seconds(), t.restart().backoff_seconds());
        }},
    row{"--health",
        [](const vm_spec& a, const vm_spec& t) {
          return !has_health_check(a) || is_same_probe(a.health(), t.health());
        }},
    row{"--health-interval",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.health().interval_seconds(), t.health().interval_seconds());
        }},
    row{"--health-timeout",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.health().timeout_seconds(), t.health().timeout_seconds());
        }},
    row{"--health-threshold",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.health().threshold(), t.health().threshold());
        }},
    row{"--health-boot",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.health().boot_seconds(), t.health().boot_seconds());
        }},
    row{"--firmware",
        [](const vm_spec& a, const vm_spec& t) {
          return a.firmware() == pb::FIRMWARE_UNKNOWN || firmware_name(a) == firmware_name(t);
        }},
    row{"--cpu",
        [](const vm_spec& a, const vm_spec& t) { return unset_or_equal(a.cpu(), t.cpu()); }},
    row{"--tpm",
        [](const vm_spec& a, const vm_spec& t) { return unset_or_equal(a.tpm(), t.tpm()); }},
    row{"--os", [](const vm_spec& a, const vm_spec& t) { return unset_or_equal(a.os(), t.os()); }},
    row{"--hardware", [](const vm_spec& a,
                         const vm_spec& t) { return unset_or_equal(a.hardware(), t.hardware()); }},
    row{"--stop-timeout",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.stop_timeout_seconds(), t.stop_timeout_seconds());
        }},
    row{"--screen", [](const vm_spec& a,
                       const vm_spec& t) { return !a.has_screen() || a.screen() == t.screen(); }},
    row{"--on-host-stop",
        [](const vm_spec& a, const vm_spec& t) { return a.on_host_stop() == t.on_host_stop(); }},
    row{"--ttl", [](const vm_spec& a,
                    const vm_spec& t) { return unset_or_equal(a.ttl_seconds(), t.ttl_seconds()); }},
    row{"--on-exit", [](const vm_spec& a,
                        const vm_spec& t) { return unset_or_equal(a.on_exit(), t.on_exit()); }},
    row{"--port", [](const vm_spec& a, const vm_spec& t) { return has_all(t.ports(), a.ports()); }},
    row{"--publish",
        [](const vm_spec& a, const vm_spec& t) { return has_all(t.publish(), a.publish()); }},
    row{"--network", same_networks},
    row{"--mac", has_macs},
    row{"--uuid",
        [](const vm_spec& a, const vm_spec& t) { return unset_or_equal(a.uuid(), t.uuid()); }},
    row{"--hostname",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.first_boot().hostname(), t.first_boot().hostname());
        }},
    row{"--user",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.first_boot().user(), t.first_boot().user());
        }},
    row{"--password-hash",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.first_boot().password_hash(), t.first_boot().password_hash());
        }},
    row{"--ssh-password",
        [](const vm_spec& a, const vm_spec& t) {
          return unset_or_equal(a.first_boot().ssh_password(), t.first_boot().ssh_password());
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
          return unset_or_equal(a.first_boot().user_data(), t.first_boot().user_data());
        }},
};

/// Returns true if the VM has every requested address.
bool has_addresses(const vm_spec& requested, const pb::Vm& existing) {
  return std::all_of(requested.nics().begin(), requested.nics().end(), [&](const pb::NicSpec& nic) {
    return nic.address().empty() ||
           std::any_of(existing.nics().begin(), existing.nics().end(),
                       [&](const auto& have) { return have.address() == nic.address(); });
  });
}

}  // namespace

std::vector<std::string_view> flags_that_differ(const vm_spec& requested, pb::Vm existing) {
  apply_pending_settings(existing);
  // A VM created without --backend is compared by the backend that its node chose.
  if (existing.spec().backend() == pb::BACKEND_AUTO)
    existing.mutable_spec()->set_backend(
        existing.backend() != pb::BACKEND_AUTO ? existing.backend() : requested.backend());
  std::vector<std::string_view> out;
  for (const auto& row : compared_settings)
    if (!row.is_same(requested, existing.spec())) out.push_back(row.flag);
  add_differing_devices(requested, existing.spec(), out);
  if (!has_addresses(requested, existing)) out.emplace_back("--ip");
  return out;
}

}  // namespace blixard::cli
