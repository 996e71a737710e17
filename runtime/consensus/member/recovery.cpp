#include "runtime/consensus/member/recovery.hpp"

#include <algorithm>
#include <utility>

#include "messages/generation.hpp"
#include "runtime/base/faults/injected_recovery_bugs.hpp"
#include "runtime/consensus/member/startup.hpp"
#include "runtime/consensus/storage/compression.hpp"
#include "runtime/consensus/storage/snapshots.hpp"

namespace blixard::consensus {
namespace {

tl::unexpected<storage::storage_error> unreadable(const std::string& why) {
  return storage::fail(storage::storage_errc::corrupt, why);
}

cluster_id new_cluster_id(const state::recovery& how, std::uint64_t random) {
  return injected(recovery_bug::new_cluster_keeps_id) ? how.former
                                                      : next_generation(how.former, random);
}

/// Durably replaces the contents of `disk` with `machine`, as the first snapshot of a cluster whose
/// only member is `how.member`. `known` is the highest term that the disk has seen.
storage::result<void> write_first_snapshot(storage::store& disk, state::machine machine,
                                           const state::recovery& how, cluster_id id, term known) {
  machine.begin_cluster(how);
  snapshot first{.index = machine.applied_index(),
                 .term = machine.applied_term(),
                 .conf = {.voters = {how.member}}};
  storage::packer packed;
  const auto take = [&](std::span<const std::byte> chunk) {
    packed.add(chunk);
    return true;
  };
  (void)machine.view().write({id, first.conf}, take);
  first.data = packed.finish();
  const hard_state hard{.term = std::max(first.term, known.next()), .commit = first.index};
  const storage::persist_batch batch{
      .seq = persist_seq{1}, .snap = &first, .entries = {}, .hard = hard};
  if (auto done = disk.write({&batch, 1}); !done) return done;
  if (auto done = disk.sync(); !done) return done;
  // Entries lost from the old log no longer matter.
  return disk.repaired();
}

/// Writes node.json. Also deletes peers.json, because the former peers now belong to a different
/// cluster.
storage::result<storage::identity> write_new_owner(storage::file_system& fs, const std::string& dir,
                                                   const storage::identity& now) {
  const auto peers = dir + "/peers.json";
  if (const auto there = fs.exists(peers); there && *there)
    if (auto done = fs.unlink(peers); !done) return tl::unexpected(done.error());
  if (auto done = storage::store_owner(fs, dir, now); !done) return tl::unexpected(done.error());
  return now;
}

}  // namespace

storage::result<storage::identity> recover(storage::file_system& fs, const std::string& dir,
                                           const storage::identity& owner,
                                           const recovery_info& info) {
  auto opened = storage::store::open(fs, dir, {.owner = owner, .salt = info.salt});
  if (!opened) return tl::unexpected(opened.error());
  if (opened->found.corrupt)
    if (auto done = opened->disk->accept_damage(); !done) return tl::unexpected(done.error());
  const auto known = opened->found.hard.term;
  auto left = replay(std::move(opened->found));
  if (!left) return unreadable(left.error());
  const state::recovery how{.former = owner.cluster,
                            .member = owner.node,
                            .keeps_directory = true,
                            .unix_ms = info.unix_ms,
                            .others_are_off = info.others_are_off};
  const auto id = new_cluster_id(how, info.random);
  if (auto done = write_first_snapshot(*opened->disk, std::move(left->machine), how, id, known);
      !done)
    return tl::unexpected(done.error());
  return write_new_owner(fs, dir, {owner.node, id});
}

bool is_half_recovered(const surviving_state& r) noexcept {
  return are_related_clusters(r.owner.cluster, r.snapshot_of);
}

storage::result<storage::identity> finish_recovery(storage::file_system& fs, const std::string& dir,
                                                   const surviving_state& r) {
  return write_new_owner(fs, dir, {r.owner.node, r.snapshot_of});
}

storage::result<backup> read_backup(storage::file_system& fs, const std::string& file) {
  const auto found = storage::read_snapshot(fs, file);
  if (!found) return tl::unexpected(found.error());
  auto loaded = load_state(found->data);
  if (!loaded) return unreadable(file + ": " + loaded.error().message);
  return backup{std::move(loaded->machine), loaded->context.cluster, loaded->context.omitted};
}

storage::result<cluster_id> restore(storage::store& disk, node_id self, backup from,
                                    const recovery_info& info) {
  const state::recovery how{.former = from.cluster,
                            .member = self,
                            .unix_ms = info.unix_ms,
                            .others_are_off = info.others_are_off,
                            .omitted = from.omitted};
  const auto id = new_cluster_id(how, info.random);
  if (auto done = write_first_snapshot(disk, std::move(from.machine), how, id, term{}); !done)
    return tl::unexpected(done.error());
  if (auto done = disk.set_cluster(id); !done) return tl::unexpected(done.error());
  return id;
}

}  // namespace blixard::consensus
