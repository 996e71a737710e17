#include "runtime/describe/tpm.hpp"

namespace blixard::describe {

std::string of_tpm_and_windows(const reason& why) {
  switch (why.code()) {
    case reason::LACKS_SWTPM:
      return "lacks swtpm, which a TPM needs";
    case reason::GOT_NEW_TPM:
      return "got a new TPM: the keys of the former one are gone";
    case reason::HAS_VIRTIO_DRIVER:
      return "its guest has the virtio driver: its disk is virtio from the next start on";
    default:
      return {};
  }
}

}  // namespace blixard::describe
