// The file vm.json, which names the owner of a directory and stores what this node has learned
// about that VM. It is a JSON object on one line; unknown keys are ignored.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::vm {

/// Information about a VM that this node keeps across starts.
struct vm_info {
  std::string image;         // path of the user's disk image
  std::string image_format;  // raw or qcow2, determined before the first start
  /// The first release ran this image, so its backing files remain allowed.
  bool image_trusted = false;
  bool opened = false;  // QEMU has been started with a disk of this VM
  friend bool operator==(const vm_info&, const vm_info&) = default;
};

/// The content of vm.json.
struct vm_record {
  std::uint64_t vm = 0;
  std::string name;
  std::string tenant;
  std::string uuid;
  vm_info info;
  friend bool operator==(const vm_record&, const vm_record&) = default;
};
[[nodiscard]] std::string encode(const vm_record& r);
/// Errors: errc::internal if the text is malformed.
[[nodiscard]] tl::expected<vm_record, error> decode_record(std::string_view text);

}  // namespace blixard::vm
