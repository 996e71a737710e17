// Replica verification (--verify): the operator's requests, bit rot, and checks of the results.
#include <algorithm>
#include <string>

#include "messages/domain/vm_replicas.hpp"
#include "tests/sim/disks/guard.hpp"
#include "tests/sim/disks/host.hpp"
#include "tests/sim/disks/world.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::disks {
namespace {

constexpr const char* finds_all = "verification finds all bit rot";
constexpr const char* only_reads = "verification changes nothing";
/// With slow reads, verifying a lagging replica of a busy guest makes progress, but can take hours.
constexpr us slow_reads_last = 600 * second;

std::uint64_t ranges_that_differ(const replica_file& a, const replica_file& b) {
  std::uint64_t count = 0;
  for (std::size_t first = 0; first < a.cached.size(); first += cells_per_range)
    if (a.read(first, cells_per_range) != b.read(first, cells_per_range)) ++count;
  return count;
}

}  // namespace

void world::ask_to_verify(bool repair, bool is_scheduled) {
  (void)state.commit([&](view& v) {
    v.vm.mutable_verifying()->Clear();
    v.vm.mutable_verifying()->set_id(state.index() + 1);
    v.vm.mutable_verifying()->set_uses_checksums(o.drives);
    v.vm.mutable_verifying()->set_repairs_damage(o.drives && (repair || is_scheduled));
    v.vm.mutable_verifying()->set_scheduled(!repair && is_scheduled);
    if (repair && chooses_source) v.vm.mutable_verifying()->set_chosen(v.vm.node());
    if (repair) v.vm.mutable_verifying()->set_repair_from(v.vm.node());
    return true;
  });
}

/// Usually corrupts a few cells, and occasionally more than a verification counts.
void world::rot(host& where, bool unreadable) {
  for (auto left = chance.one_in(30) ? 4 * cells : chance.between(1, 6); left > 0; --left) {
    const auto cell = chance.below(cells);
    where.file.flaws[cell] = {.of = where.file.cached[cell], .noise = ++last_noise_};
    rotted_.insert(cell / cells_per_range);
  }
  if (unreadable) where.unreadable = chance.below(cells / cells_per_range);
}

void world::check_found(const replication::proposal& w) const {
  for (const auto& f : w.found)
    if (f.differing > rotted_.size() || (f.differing != 0 && !rotted_.contains(f.first)))
      throw failure("no difference without rot", std::to_string(f.differing) + " ranges of host " +
                                                     std::to_string(f.node.value()) + ", from " +
                                                     std::to_string(f.first) + " on");
}

/// Runs a verification to its end, while no other faults occur.
void world::verify_to_end(bool repair) {
  ask_to_verify(repair);
  until(
      [&] {
        if (!repair && !is_healthy_and_in_sync()) throw failure(only_reads, describe_state());
        return !state.latest().vm.has_verifying() && is_healthy_and_in_sync();
      },
      (reads_slowly ? slow_reads_last : 0) + 600 * second, "verification ends");
}

void world::check_verification() {
  // Let the effects of the last faults settle.
  (void)state.commit([](view& v) { return v.vm.clear_verifying(), true; });
  pass(20 * second);
  until([this] { return is_healthy_and_in_sync(); }, 300 * second,
        "the VM and its replicas recover");
  auto& writer = at(node_id{state.latest().vm.node()});
  rot(*hosts[chance.below(hosts.size())], chance.one_in(2));
  reads_slowly = chance.one_in(4);
  after(slow_reads_last, [this] { reads_slowly = false; });
  verify_to_end(false);  // while the guest writes

  guest_writes = reads_slowly = false;
  pass(lag + 3 * second);
  for (const auto& h : hosts) h->unreadable.reset();
  rot(*hosts[chance.below(hosts.size())], false);
  verify_to_end(false);
  const pb::Verified found = state.latest().vm.verified();
  if (found.copies_size() + 1 != state.latest().vm.disks(0).copies_size())
    throw failure(finds_all, "a replica was skipped: " + describe_state());
  for (const auto& c : found.copies()) {
    const auto differ = ranges_that_differ(writer.file, at(node_id{c.node()}).file);
    if (c.more() ? c.differing() < replication::differences_max || c.differing() > differ
                 : c.differing() != differ)
      throw failure(finds_all, std::to_string(c.differing()) + " of " + std::to_string(differ) +
                                   " ranges of host " + std::to_string(c.node()));
  }

  guest_writes = true;
  verify_to_end(true);
  guest_writes = false;
  pass(lag + 3 * second);
  for (const auto* h : proven_replicas())
    if (const auto left = ranges_that_differ(writer.file, h->file); left != 0)
      throw failure("a repair makes replicas equal", std::to_string(left) + " ranges of host " +
                                                         std::to_string(h->id.value()) + " differ");
}

}  // namespace blixard::sim::disks
