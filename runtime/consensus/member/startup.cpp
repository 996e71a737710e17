#include "runtime/consensus/member/startup.hpp"

#include <memory>
#include <utility>

#include "runtime/base/faults/injected_recovery_bugs.hpp"
#include "runtime/consensus/storage/compression.hpp"

namespace blixard::consensus {

tl::expected<loaded_state, error> load_state(const slice& data) {
  const auto raw = storage::unpack(data);
  if (!raw) return tl::unexpected(make_error(errc::internal, raw.error().message));
  loaded_state out;
  auto context = out.machine.load(raw->bytes());
  if (!context) return tl::unexpected(std::move(context).error());
  out.context = std::move(*context);
  return out;
}

raft::disk_state take_log(storage::recovery& found) {
  raft::disk_state out{.hard = found.hard};
  out.entries = std::move(found.entries);
  if (injected(recovery_bug::restart_forgets_vote)) out.hard.vote = {};
  if (injected(recovery_bug::restart_loses_tail) && out.entries.size() > 2)
    out.entries.resize(out.entries.size() - 2);
  if (!found.snap.empty()) out.snapshot = std::make_shared<const snapshot>(std::move(found.snap));
  return out;
}

storage::result<void> start_over(storage::store& disk, term known, hard_state& hard) {
  if (auto done = disk.start_over(known); !done) return tl::unexpected(done.error());
  hard.term = known;
  return {};
}

}  // namespace blixard::consensus
