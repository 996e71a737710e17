#include "runtime/describe/firmware.hpp"

#include "runtime/describe/fixes.hpp"

namespace blixard::describe {

std::string firmware_sentence(const reason& why) {
  switch (why.code()) {
    case reason::LACKS_FIRMWARE:
      return number_of(why, 0) == 0 ? "has no UEFI firmware for VMs"
                                    : "has no UEFI firmware with secure boot for VMs";
    case reason::LOADER_REFUSED:
      return "does not boot: secure boot rejects its boot loader, which is not signed by a trusted "
             "key; see --renew-keys and --firmware in `help vm set`";
    case reason::NOTHING_TO_BOOT:
      return "does not boot: UEFI finds no boot loader on its disks; "
             "see --firmware in `help vm set`";
    case reason::RENEWS_KEYS:
      return "gets Microsoft's 2023 secure boot keys at its next start";
    case reason::RESETS_VARIABLES:
      return "gets new UEFI variables at its next start";
    case reason::LACKS_SWTPM:
      return "does not have swtpm, which is required for a TPM";
    case reason::GOT_NEW_TPM:
      return "got a new TPM: the keys in the previous one are lost";
    case reason::HAS_VIRTIO_DRIVER:
      return "its guest has the virtio driver: its disk switches to virtio at the next start";
    default:
      return {};
  }
}

}  // namespace blixard::describe
