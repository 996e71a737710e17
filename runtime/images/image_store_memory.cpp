// The image store's role in a warm start, in which a VM resumes from a saved memory instead of
// booting. The store ensures that the two files of the saved memory are present and intact.
// Otherwise it reports the reason, and the VM boots normally. Unlike a disk, a saved memory is
// never awaited from a node that is down.
#include <algorithm>

#include "runtime/describe/reasons.hpp"
#include "runtime/images/image_store.hpp"
#include "runtime/vm/host/warm_files.hpp"

namespace blixard::images {

/// Returns nullopt if the file is present or may still arrive. The caller must hold the mutex.
std::optional<pb::Why> image_store::memory_unavailable_reason(const disk_request& o,
                                                              const std::string& hash) const {
  // Wait for a view of the file's holders that is newer than the request.
  if (store_.has(hash) || refreshed_at_ <= o.since) return std::nullopt;
  const auto known = known_files_.find(hash);
  if (known == known_files_.end()) {
    // VM and image updates reach this node by different paths, so the image may lag behind.
    constexpr std::chrono::seconds image_lag_max{2};
    if (refreshed_at_ - o.since < image_lag_max) return std::nullopt;
    return describe::make_reason(pb::Why::WARM_IS_GONE);
  }
  const auto& sources = known->second.sources;
  const auto f = fetches_.find(hash);
  constexpr std::size_t tries_max = 3;
  const bool has_failed =
      f != fetches_.end() && f->second.failures >= std::min(sources.size(), tries_max);
  if (!sources.empty() && !has_failed) return std::nullopt;
  if (damaged_.contains(hash))
    return describe::make_reason(pb::Why::WARM_FILE_DAMAGED, {settings_.self.value()});
  auto away = describe::make_reason(pb::Why::WARM_FILE_AWAY);
  away.set_said(sources.empty() ? "no node that has it is up" : f->second.why);
  return away;
}

/// Lets the request proceed without its saved memory if that is unavailable. The caller must hold
/// the mutex.
void image_store::drop_unavailable_memory(disk_request& o) const {
  for (const auto& d : o.disks) {
    auto why = d.format == vm::memory_format ? memory_unavailable_reason(o, d.hash) : std::nullopt;
    if (!why) continue;
    o.memory_failure = std::move(*why);
    return;
  }
}

/// The caller must hold the mutex.
std::optional<std::string> image_store::next_to_check() {
  for (const auto& [hash, file] : known_files_)
    if (file.is_memory && file.listed && verified_.claim_recheck(hash)) return hash;
  return std::nullopt;
}

verified_files::verdict image_store::check_memory(const std::string& hash) {
  const auto found =
      verified_.check(hash, [this](std::uint64_t) { return !worker_.is_stopping(); });
  if (found != verified_files::verdict::damaged) return found;
  settings_.log.warn("the memory file " + store_.path_of(hash) +
                     " had the wrong sha256 and was deleted");
  const std::scoped_lock lock{mutex_};
  damaged_.insert(hash);
  return found;
}

/// Returns false if one of the files is no longer present, in which case the request waits again.
bool image_store::verify_memory_files(disk_request& o) {
  if (o.memory_failure.code() != pb::Why::NOTHING) return true;
  for (const auto& d : o.disks) {
    if (d.format != vm::memory_format) continue;
    const auto found = check_memory(d.hash);
    if (found == verified_files::verdict::intact) continue;
    const std::scoped_lock lock{mutex_};
    if (found == verified_files::verdict::missing && store_.has(d.hash)) {
      o.memory_failure = describe::make_reason(pb::Why::WARM_SAID);
      o.memory_failure.set_said("the memory file " + store_.path_of(d.hash) + " could not be read");
      return true;
    }
    o.since = clock::now();
    request_file(d.hash, true);
    return false;
  }
  return true;
}

}  // namespace blixard::images
