#include "runtime/describe/tpm.hpp"

namespace blixard::describe {

std::string tpm_sentence(const reason& why) {
  switch (why.code()) {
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
