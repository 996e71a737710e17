// vm.json: whose a folder of files is, and what is known of that VM here. A JSON object of one
// line; unknown keys are ignored.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::vm {

/// What is known of a VM here, and stays over its starts.
struct vm_info {
  std::string image;           // the user's disk image
  std::string image_format;    // of it: raw or qcow2, decided before its first start
  bool image_trusted = false;  // the first release ran it: it may go on opening what it names
  bool opened = false;         // QEMU was started with a disk of this VM
  friend bool operator==(const vm_info&, const vm_info&) = default;
};

/// vm.json: whose the files are.
struct vm_record {
  std::uint64_t vm = 0;
  std::string name;
  std::string tenant;
  std::string uuid;
  vm_info info;
  friend bool operator==(const vm_record&, const vm_record&) = default;
};
[[nodiscard]] std::string encode(const vm_record& r);
/// Errors: errc::internal with what is wrong with the text.
[[nodiscard]] tl::expected<vm_record, error> decode_record(std::string_view text);

}  // namespace blixard::vm
