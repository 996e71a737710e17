// The periods in which a VM uses the disk. The relay is modelled only as far as it affects the disk
// after it is detached; tests/sim/disks simulates the real relay. No faults occur while the VM
// starts or shuts down cleanly, but the VM can also die with its host.
#include <algorithm>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/disks/replication/entries.hpp"
#include "tests/sim/detached/world.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::detached {
namespace {

using condition = replication::stamp::condition;
using change_kind = pb::CopiesChange;

}  // namespace

void world::use() {
  if (!start()) {
    f_.act("db", pb::VM_STOP);
    if (f_.vm("db").node() != 0) f_.observe("db", pb::PHASE_STOPPED);
  } else {
    ++counts_.runs;
    auto& writer = at(f_.vm("db").node());
    write();
    if (chance_.one_in(2)) resynchronise(writer);
    if (chance_.one_in(2)) write();
    end(writer);
  }
  put_disk_away();
}

/// Attaches the disk to the VM, or takes the VM that owns it out of the trash.
pb::Answer world::take_disk() {
  pb::Command c;
  if (!is_own_disk_) {
    c.mutable_disk_attach()->set_name("data");
    c.mutable_disk_attach()->set_vm("db");
  } else if (deleted()) {
    c.mutable_vm_undelete()->mutable_which()->set_name("db");
    c.mutable_vm_undelete()->set_force(true);
  } else {
    return {};
  }
  return f_.run(c);
}

void world::put_disk_away() {
  if (!is_own_disk_) {
    pb::Command c;
    c.mutable_disk_detach()->set_name("data");
    f_.run(c);
    if (!disk()) throw failure("a stopped VM's disk can be detached", "the disk is still attached");
    return;
  }
  if (deleted() || !chance_.one_in(3)) return;
  note("the VM is deleted");
  f_.act("db", pb::VM_DELETE);
  if (deleted()) return;
  auto gone = f_.vm_report_for("db", pb::PHASE_DELETING);
  gone.set_gone(true);
  f_.report(f_.vm("db").node(), gone);
}

/// Starts the VM on the node that the cluster chooses, and fails over to other in-sync replicas if
/// needed. Returns true if the VM runs.
bool world::start() {
  const auto got = take_disk();
  const auto started = got.error() == 0 ? f_.act("db", pb::VM_START) : got;
  if (started.error() != 0) note("the VM does not start: " + started.message());
  if (started.error() != 0) return false;
  for (std::size_t attempts = 0; attempts < hosts_.size(); ++attempts) {
    auto vm = f_.vm("db");
    if (vm.node() == 0) {
      f_.place(vm.id(), vm.generation(), 0);
      vm = f_.vm("db");
    }
    if (vm.node() == 0) return false;
    auto& on = at(vm.node());
    if (!on.up) {  // the cluster has not noticed yet
      f_.node_down(on.id, on.incarnation);
      continue;
    }
    if (open(on)) return true;
    if (f_.vm("db").node() == on.id) return false;
  }
  return false;
}

/// Opens the disk for the VM. Returns false if the file on this host is out of date; the VM then
/// leaves the host if a better replica exists.
bool world::open(host& writer) {
  std::erase_if(transfers_, [&](const transfer& c) { return c.from == writer.id; });
  const auto vm = f_.vm("db");
  const auto known = replication::decision_of(vm, {});
  const auto own =
      std::ranges::find(known.replicas, node_id{writer.id}, &replication::replica::node);
  const bool is_new = own == known.replicas.end() || own->stamp == 0;
  if (!is_new && !proves(writer, own->stamp)) {
    // If this was the last in-sync replica, the relays would compare their files.
    if (in_sync_in_state().size() > 1) (void)change(writer, change_kind::OUT, writer.id, {});
    return false;
  }
  for (const auto& c : known.replicas) {
    auto& h = at(c.node.value());
    if (h.id == writer.id || c.state != replication::replica_state::in_sync) continue;
    const bool is_equal = h.up && proves(h, c.stamp) && h.now.file_stamp == writer.now.file_stamp;
    if (!is_equal && !known.open) (void)change(writer, change_kind::OUT, h.id, {});
  }
  std::vector<std::uint64_t> stamped_hosts{writer.id};
  if (!known.open)
    for (const auto id : in_sync_in_state())
      if (id != writer.id) stamped_hosts.push_back(id);
  const auto generation = f_.vm("db").copies_generation() + 1;
  for (const auto id : stamped_hosts) stamp(at(id), generation, condition::complete);
  if (!change(writer, change_kind::OPEN, 0, stamped_hosts))
    throw failure("a VM opens its disks", "refused on host " + std::to_string(writer.id));
  note("the VM writes on host " + std::to_string(writer.id));
  if (!has_all(writer))
    throw failure("a VM finds all its writes",
                  "writes are missing on host " + std::to_string(writer.id));
  truth_ = writer.now.data;
  unsure_.clear();
  f_.observe("db", pb::PHASE_RUNNING);
  return true;
}

std::vector<std::uint64_t> world::in_sync_in_state() const {
  const auto vm = f_.vm("db");
  std::vector<std::uint64_t> out;
  for (const auto& c : vm.disks(0).copies())
    if (is_in_sync(c)) out.push_back(c.node());
  return out;
}

void world::stamp(host& h, std::uint64_t generation, condition status) {
  h.now.there = true;
  h.now.file_stamp = {generation, status, 0};
  h.now.writer = generation;
  h.synced = h.now;
  h.writer = std::max(h.writer, generation);
}

bool world::change(const host& writer, change_kind::What what, std::uint64_t replica,
                   const std::vector<std::uint64_t>& stamped) {
  const auto vm = f_.vm("db");
  pb::Command c;
  auto& request = *c.mutable_copies_change();
  request.set_vm(vm.id());
  request.set_node(writer.id);
  request.set_generation(vm.copies_generation());
  request.set_what(what);
  request.set_copy(replica);
  request.set_opener(1 + chance_.below(1'000'000));
  for (const auto id : stamped) request.add_stamped(id);
  return f_.run(c).error() == 0;
}

/// Performs a few writes. A write is acknowledged once every in-sync replica has it.
void world::write() {
  const auto in_sync = in_sync_in_state();
  for (auto some = chance_.between(1, 5); some > 0; --some) {
    const auto cell = chance_.below(truth_.size());
    truth_.at(cell) = ++writes_;
    for (const auto id : in_sync) at(id).now.data.at(cell) = writes_;
  }
  for (const auto id : in_sync) at(id).synced = at(id).now;
}

void world::resynchronise(host& writer) {
  const auto vm = f_.vm("db");
  for (const auto& c : vm.disks(0).copies()) {
    auto& h = at(c.node());
    if (is_in_sync(c) || !h.up) continue;
    stamp(h, f_.vm("db").copies_generation() + 1, condition::inconsistent);
    if (!change(writer, change_kind::REWRITE, h.id, {writer.id})) continue;
    h.now.data = writer.now.data;
    const auto generation = f_.vm("db").copies_generation() + 1;
    auto stamped_hosts = in_sync_in_state();
    stamped_hosts.push_back(h.id);
    for (const auto id : stamped_hosts) stamp(at(id), generation, condition::complete);
    (void)change(writer, change_kind::IN_SYNC, h.id, stamped_hosts);
  }
}

void world::end(host& writer) {
  // the host dies, and only some replicas have the last, unacknowledged write
  if (chance_.one_in(4)) {
    const auto cell = chance_.below(truth_.size());
    ++writes_;
    for (const auto id : in_sync_in_state())
      if (chance_.one_in(2)) at(id).now.data.at(cell) = writes_;
    unsure_.insert(cell);
    go_down(writer, false);
    f_.node_down(writer.id, writer.incarnation);
    f_.act("db", pb::VM_STOP);
    return;
  }
  const auto stamped_hosts = in_sync_in_state();
  const auto generation = f_.vm("db").copies_generation() + 1;
  for (const auto id : stamped_hosts) stamp(at(id), generation, condition::complete);
  (void)change(writer, change_kind::CLOSE, 0, stamped_hosts);
  f_.act("db", pb::VM_STOP);
  f_.observe("db", pb::PHASE_STOPPED);
}

}  // namespace blixard::sim::detached
