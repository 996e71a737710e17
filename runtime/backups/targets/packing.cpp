#include "runtime/backups/targets/packing.hpp"

#include "runtime/backups/archive/qcow2_file.hpp"
#include "runtime/backups/targets/store.hpp"
#include "runtime/base/files/sparse.hpp"

namespace blixard::backups {
namespace {

tl::expected<std::uint64_t, error> pack_disk(disks::disk_view disk, const std::string& path) {
  archive::qcow2_file file{path};
  auto done = file.begin();
  for (auto data = disk.data_ranges(); done && !data.empty();) {
    const auto run = data.take_first(disks::disk_view::read_max_ranges);
    done = disk.read(run).and_then([&](std::span<const std::byte> bytes) {
      return file.put(run.first * archive::qcow2_file::cluster_bytes,
                      {reinterpret_cast<const char*>(bytes.data()), bytes.size()});
    });
  }
  return done.and_then([&] { return disk.check(); })
      .and_then([&] { return file.end(disk.source().bytes); })
      .and_then([&] { return file.file().rename_into_place(); })
      .map([&] { return file.bytes(); });
}

}  // namespace

tl::expected<std::vector<std::uint64_t>, error> pack_disks(
    const disks::vm_view& view, const std::string& directory, std::uint64_t free_bytes,
    const std::function<bool()>& should_continue) {
  std::uint64_t needed = 0;
  for (const auto& disk : view.disks) needed += allocated_bytes_of(disk.file);
  if (needed > free_bytes)
    return tl::unexpected(make_error(errc::disk_full, "not enough free space in " + directory,
                                     "delete snapshots, images or disks on this node"));
  std::vector<std::uint64_t> out;
  for (const auto& disk : view.disks) {
    const auto bytes = disks::disk_view::open(disk, should_continue).and_then([&](auto opened) {
      return pack_disk(std::move(opened), directory + "/" + disk_file(disk.name));
    });
    if (!bytes) return tl::unexpected(bytes.error());
    out.push_back(*bytes);
  }
  if (!view.confirm) return out;
  return view.confirm().map([&] { return out; });
}

}  // namespace blixard::backups
