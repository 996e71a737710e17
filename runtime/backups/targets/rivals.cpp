#include "runtime/backups/targets/rivals.hpp"

#include <algorithm>

#include "runtime/backups/archive/manifest.hpp"
#include "runtime/backups/targets/catalog.hpp"

namespace blixard::backups {
namespace {

constexpr std::chrono::minutes catalog_lifetime{5};
constexpr int rival_stores_max = 8;

/// After a failback, the other cluster may go on backing up its stopped VM.
bool shows_takeover(const pb::StoredBackup& backup, const pb::Vm& vm) {
  return backup.good() && backup.taken_ms() > std::max(vm.created_ms(), vm.restored_ms()) &&
         (!backup.stopped() || vm.restored_ms() == 0);
}

}  // namespace

std::optional<pb::RivalBackup> rival_search::find(const backup_target& target, const pb::Vm& vm,
                                                  std::uint64_t cluster,
                                                  const restic_options& options) {
  const auto now = std::chrono::steady_clock::now();
  std::erase_if(catalogs_, [now](const auto& known) { return known.second.expires < now; });
  if (!catalogs_.contains(target.url)) {
    auto stores = list_stores(target, options);
    if (!stores) return std::nullopt;
    catalogs_[target.url] = {now + catalog_lifetime, std::move(*stores)};
  }
  pb::RivalBackup out;
  for (int tried = 0; const auto& one : catalogs_[target.url].stores) {
    if (one.cluster() == cluster || one.tenant() != vm.spec().tenant() ||
        one.vm() != vm.spec().name() || ++tried > rival_stores_max)
      continue;
    const store in{target, one.path(), options};
    const auto all = in.list().value_or(std::vector<pb::StoredBackup>{});
    const auto newest = std::find_if(all.rbegin(), all.rend(),
                                     [&vm](const auto& b) { return shows_takeover(b, vm); });
    if (newest == all.rend() || newest->taken_ms() < out.taken_ms()) continue;
    const auto about =
        archive::parse_manifest(in.read(*newest, manifest_file(*newest)).value_or(""), {});
    if (!about) return std::nullopt;
    if (about->had.uuid() != vm.uuid()) continue;
    out.set_cluster(one.cluster());
    out.set_taken_ms(newest->taken_ms());
  }
  return out;
}

}  // namespace blixard::backups
