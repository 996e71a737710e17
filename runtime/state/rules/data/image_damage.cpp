#include "runtime/state/rules/data/image_damage.hpp"

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "runtime/state/core/history.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

/// Updates every image that has the file.
void set_file_damaged(const command_context& w, const std::string& hash, std::uint64_t node,
                      bool has_damage) {
  auto& table = std::get<image_table>(w.tables.all);
  table.frozen().items.for_each([&](const image_table::item& i) {
    const auto& files = i.message->files();
    const auto file = std::ranges::find(files, hash, &pb::ImageFile::hash);
    if (file == files.end() || (std::ranges::count(file->damaged_on(), node) != 0) == has_damage)
      return;
    pb::Image image = *i.message;
    auto& nodes =
        *image.mutable_files(static_cast<int>(file - files.begin()))->mutable_damaged_on();
    nodes.erase(std::remove(nodes.begin(), nodes.end(), node), nodes.end());
    if (has_damage) {
      nodes.Add(node);
      const auto tenant = tenant_of(image);
      emit_event(w,
                 {image.has_source() ? "snapshot" : "image",
                  tenant == everywhere ? std::string_view{} : tenant, image.name(), node},
                 make_reason(reason::FILE_DAMAGED, {node}));
    }
    table.put(std::move(image));
  });
}

}  // namespace

void record_image_damage(const command_context& w, const pb::ImageFiles& report) {
  for (const auto& found : report.damage()) {
    set_file_damaged(w, found.hash(), report.node(), true);
    for (const auto& disk : found.disks())
      if (const auto owner = w.vms_and_nodes.owner_of(disk)) {
        pb::Vm vm = *owner;
        emit_event(vm, w.now(), make_reason(reason::MADE_FROM_DAMAGE, {report.node()}));
        w.vms_and_nodes.put_vm(std::move(vm));
      }
  }
  for (const auto* hashes : {&report.intact(), &report.gone()})
    for (const auto& hash : *hashes) set_file_damaged(w, hash, report.node(), false);
}

}  // namespace blixard::state
