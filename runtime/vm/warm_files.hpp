// A template: the memory of a guest that has booted, from which copies begin. Between the VMs of a
// node, which make and use its files, and its images, which keep and carry them.
//
//   snapshot_order.memory ─► snapshot_facts.memory ─► two files of an image, and these facts
//   vm_files.warm ─► make_disks(), as medium_format: fetched ─► DATA/images/SHA256 ─► a start
//
// A copy has the file of the RAM open, and maps it privately: the file must never be written, and
// may lose its name at any time.
#pragma once

#include <cstdint>
#include <string>

namespace blixard::vm {

/// What the cluster has to know of a template, to place its copies. The node of a copy decides by
/// the file of the state, which says all of this, too.
struct template_facts {
  std::string qemu;  // its version: "7.2.19"
  std::string accelerator;
  std::string machine;
  std::string cpu;
  std::uint32_t vcpus = 0;
  std::uint64_t memory_bytes = 0;
  std::uint32_t links = 0;  // to the network of its node
  std::string shape;        // machine_shape.hpp, in text
  bool prepared = false;    // for copies, by its agent; a memory that cannot be is not saved
};

/// New files, which are the taker's as those of the disks are. Not synced.
struct saved_memory {
  std::string ram;    // snapshot_order::target + "-ram": raw and sparse, as large as the memory
  std::string state;  // ... + "-state": the devices, a MiB or so
  template_facts facts;
};

/// What a VM's first start begins from: sha256 of the two files, in bytes. Empty: it boots.
struct warm_source {
  std::string ram;
  std::string state;
};

}  // namespace blixard::vm
