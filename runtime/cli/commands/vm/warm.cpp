#include "runtime/cli/commands/vm/warm.hpp"

#include <algorithm>
#include <cstdint>
#include <vector>

#include "messages/domain/vm_warm.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::cli {
namespace {

/// Returns the nodes that store all of the snapshot's memory files.
google::protobuf::RepeatedField<std::uint64_t> nodes_with_memory(const pb::Image& image) {
  google::protobuf::RepeatedField<std::uint64_t> out;
  if (image.memory_files().empty()) return out;
  for (const auto node : image.memory_files(0).nodes())
    if (std::ranges::all_of(image.memory_files(), [&](const pb::ImageFile& f) {
          return std::ranges::find(f.nodes(), node) != f.nodes().end();
        }))
      out.Add(node);
  return out;
}

}  // namespace

std::string memory_text(const pb::Image& image, const node_names& names) {
  if (!has_saved_memory(image)) return {};
  const auto& memory = image.memory();
  const auto nodes = nodes_with_memory(image);
  const auto& cpu = memory.machine().cpu();
  return "with its memory: " + format_size(memory.memory_bytes()) + ", " +
         std::to_string(memory.vcpus()) + (memory.vcpus() == 1 ? " vcpu" : " vcpus") + ", on " +
         (nodes.empty() ? "no node" : "node " + names.of(nodes)) +
         "\nresuming this memory requires " +
         printable("QEMU " + memory.qemu() + " (" + memory.accelerator() + ") and " +
                   (cpu.empty() ? "the same processor" : "processor " + cpu)) +
         (memory.prepared() ? "\n" : "; the memory can be restored, but not cloned\n");
}

std::string memory_snapshot_warning(const pb::Image& image) {
  if (!has_saved_memory(image)) return {};
  if (!image.memory().prepared())
    return "No guest agent prepared this guest for cloning. Only VM " + image.source().vm() +
           " can resume from this memory, when you restore the snapshot.\n";
  return "Every VM created from this snapshot gets a copy of the guest's entire memory.\n"
         "The memory must not contain keys, tokens or open sessions that those VMs must not "
         "share.\n";
}

json memory_json(const pb::Image& image) {
  if (!image.has_memory()) return nullptr;
  const auto& memory = image.memory();
  const auto nodes = nodes_with_memory(image);
  json files = json::array();
  for (const auto& file : image.memory_files())
    files.push_back({{"sha256", hex_encode(file.hash())}, {"bytes", file.bytes()}});
  return {{"bytes", memory.memory_bytes()},
          {"vcpus", memory.vcpus()},
          {"for_copies", memory.prepared()},
          {"qemu", memory.qemu()},
          {"accelerator", memory.accelerator()},
          {"cpu", memory.machine().cpu()},
          {"machine", memory.machine().type()},
          {"nodes", json(std::vector(nodes.begin(), nodes.end()))},
          {"files", std::move(files)}};
}

std::string warm_text(const pb::Vm& vm) {
  if (!vm.has_warm()) return {};
  const auto& start = vm.warm();
  const auto memory = "the memory of " + start.image();
  if (start.step() == pb::WarmStart::PLANNED) return "the next start resumes from " + memory;
  if (start.step() == pb::WarmStart::WARM)
    return "yes, from " + memory + "; later starts boot normally";
  return "no, boots without " + memory + ": " + printable(start.reason());
}

std::string pending_warm_text(const pb::Vm& vm) {
  if (should_start_warm(vm))
    return vm.warm().itself() ? ", resumes from its saved memory" : ", warm start";
  const bool is_new = !vm.disks().empty() && vm.disks(0).format().empty();
  const bool is_cold = vm.has_warm() && vm.warm().step() == pb::WarmStart::COLD;
  return is_cold && is_new ? ", cold start (" + printable(vm.warm().reason()) + ")" : "";
}

json warm_json(const pb::Vm& vm) {
  if (!vm.has_warm()) return nullptr;
  const auto& start = vm.warm();
  return {{"state", start.step() == pb::WarmStart::PLANNED ? "planned"
                    : start.step() == pb::WarmStart::WARM  ? "warm"
                                                           : "cold"},
          {"snapshot", start.image()},
          {"reason", start.reason()}};
}

}  // namespace blixard::cli
