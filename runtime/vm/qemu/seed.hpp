// What a guest with cloud-init finds at its first boot: a drive with the volume name "cidata" (its
// NoCloud source) and these files in it.
//
//   meta-data   instance-id, which stays for the VM's life, so that a guest sets itself up once,
//               wherever it starts; its name; the keys that may log in
//   user-data   the user's own, or who may log in
//   network-config   addresses come by DHCP, on each link; where names of other VMs are searched.
//               Without one cloud-init asks by DHCP on the link that it finds
//   vendor-data that the network may be another one with each boot
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace blixard::pb {
class Vm;
}

namespace blixard::vm {

inline constexpr const char* seed_name = "seed.iso";  // in the VM's folder

/// The drive's bytes. `instance_id`: the UUID of the VM's machine. `has_links`: the guest has those
/// that the cluster gives it, and not one that QEMU makes up. Pure.
[[nodiscard]] std::string make_seed(const pb::Vm& vm, const std::string& instance_id,
                                    bool has_links);

struct iso_file {
  std::string name;  // lower case, at most 28 characters
  std::string text;
};
/// An ISO 9660 image (ECMA-119, level 2) with these files in its root. Pure. Precondition: their
/// names have room in one sector (2 KiB).
[[nodiscard]] std::string make_iso(std::string_view volume, std::vector<iso_file> files);

}  // namespace blixard::vm
