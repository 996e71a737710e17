// The stock's part in a start from the memory of a snapshot: its two files are here and sound, or
// the VM hears why not, and boots. Unlike for a disk, it never waits for a node that is down.
#include <algorithm>

#include "runtime/describe/reasons.hpp"
#include "runtime/images/image_store.hpp"
#include "runtime/vm/host/warm_files.hpp"

namespace blixard::images {

/// With the mutex held. Nothing: the file is here, or may still come.
std::optional<pb::Why> image_store::why_no_memory(const order& o, const std::string& hash) const {
  // Who has it now, the cluster has to say first.
  if (store_.has(hash) || learned_ <= o.since) return std::nullopt;
  const auto known = known_.find(hash);
  if (known == known_.end()) {
    // This node hears of VMs and of images by two ways.
    constexpr std::chrono::seconds in_step_after{2};
    if (learned_ - o.since < in_step_after) return std::nullopt;
    return describe::make_reason(pb::Why::WARM_IS_GONE);
  }
  const auto& places = known->second.places;
  const auto f = wanted_.find(hash);
  constexpr std::size_t tries_max = 3;
  const bool has_failed =
      f != wanted_.end() && f->second.failures >= std::min(places.size(), tries_max);
  if (!places.empty() && !has_failed) return std::nullopt;
  if (damaged_.contains(hash))
    return describe::make_reason(pb::Why::WARM_FILE_DAMAGED, {settings_.self.value()});
  auto away = describe::make_reason(pb::Why::WARM_FILE_AWAY);
  away.set_said(places.empty() ? "no node that has it is up" : f->second.why);
  return away;
}

/// With the mutex held. The order goes on without its memory where that cannot be had.
void image_store::give_up_memory(order& o) const {
  for (const auto& d : o.disks) {
    auto why = d.format == vm::memory_format ? why_no_memory(o, d.hash) : std::nullopt;
    if (!why) continue;
    o.memory_failure = std::move(*why);
    return;
  }
}

/// With the mutex held.
std::optional<std::string> image_store::next_to_check() {
  for (const auto& [hash, file] : known_)
    if (file.is_memory && file.listed && sound_.take_turn(hash)) return hash;
  return std::nullopt;
}

verified_files::verdict image_store::check_memory(const std::string& hash) {
  const auto found = sound_.check(hash, [this](std::uint64_t) { return !stopping_.load(); });
  if (found != verified_files::verdict::damaged) return found;
  if (settings_.log)
    settings_.log("warn", "the memory file " + store_.path_of(hash) +
                              " has the wrong sha256, and is deleted");
  const std::scoped_lock lock{mutex_};
  damaged_.insert(hash);
  return found;
}

/// False: one of the files is not here any more, and the order waits again.
bool image_store::has_sound_memory(order& o) {
  if (o.memory_failure.code() != pb::Why::NOTHING) return true;
  for (const auto& d : o.disks) {
    if (d.format != vm::memory_format) continue;
    const auto found = check_memory(d.hash);
    if (found == verified_files::verdict::sound) continue;
    const std::scoped_lock lock{mutex_};
    if (found == verified_files::verdict::missing && store_.has(d.hash)) {
      o.memory_failure = describe::make_reason(pb::Why::WARM_SAID);
      o.memory_failure.set_said("the memory file " + store_.path_of(d.hash) + " could not be read");
      return true;
    }
    o.since = clock::now();
    want(d.hash, true);
    return false;
  }
  return true;
}

}  // namespace blixard::images
