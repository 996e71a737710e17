#include "runtime/cli/commands/vm/firmware.hpp"

#include "messages/domain/firmware.hpp"

namespace blixard::cli {

std::string firmware_id(const pb::Vm& vm) {
  const bool is_process =
      vm.backend() == pb::BACKEND_PROCESS || vm.spec().backend() == pb::BACKEND_PROCESS;
  return std::string{is_process ? "" : firmware_name(vm.spec())};
}

std::string firmware_text(const pb::Vm& vm, const node_names& names) {
  if (vm.spec().firmware() == pb::FIRMWARE_UNKNOWN) return {};
  const auto* disk = firmware_disk_of(vm);
  std::string nodes;
  if (disk != nullptr && is_uefi(vm.spec()))
    for (const auto& c : disk->copies())
      nodes +=
          (nodes.empty() ? ", variables on node " : ", ") + replica_text(shown_replica(c), names);
  return firmware_id(vm) + nodes;
}

std::string firmware_id(const pb::Image& image) {
  if (image.firmware() == pb::FIRMWARE_BIOS) return "bios";
  if (image.firmware() == pb::FIRMWARE_UEFI) return "uefi";
  if (image.firmware() == pb::FIRMWARE_BOTH) return "both";
  return image.firmware() == pb::FIRMWARE_NONE ? "none" : "";
}

std::string firmware_text(const pb::Image& image) {
  if (image.firmware() == pb::FIRMWARE_BIOS) return "boots with BIOS\n";
  if (image.firmware() == pb::FIRMWARE_UEFI) return "boots with UEFI\n";
  if (image.firmware() == pb::FIRMWARE_BOTH) return "boots with BIOS or UEFI\n";
  if (image.firmware() != pb::FIRMWARE_NONE || image.has_source()) return {};
  return "not bootable: the image has neither boot code nor an EFI partition\n";
}

std::vector<std::string> firmware_ids(const pb::QemuOffer& qemu) {
  std::vector<std::string> out{"bios"};
  if (qemu.uefi()) out.emplace_back("uefi");
  if (qemu.secure_boot()) out.emplace_back("secure");
  return out;
}

std::string firmware_text(const pb::Node& node) {
  if (!node.has_qemu()) return {};
  std::string out;
  for (const auto& word : firmware_ids(node.qemu())) out += (out.empty() ? "" : ", ") + word;
  if (!node.qemu().uefi()) out += "; UEFI requires the ovmf package";
  return out + (node.qemu().swtpm() ? "; TPM" : "; a TPM requires the swtpm package");
}

}  // namespace blixard::cli
