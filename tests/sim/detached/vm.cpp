// The time that a VM has the disk: its relay, as far as that matters for what rests afterwards
// (tests/sim/disks has all of it). Nothing goes wrong while it starts or ends in order; it may also
// end with its host.
#include <algorithm>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/disks/replication/entries.hpp"
#include "tests/sim/detached/world.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::detached {
namespace {

using word = replication::stamp::word;
using change_kind = pb::CopiesChange;

}  // namespace

void world::use() {
  if (!disk()) return;
  if (!start()) {
    f_.act("db", pb::VM_STOP);
    if (f_.vm("db").node() != 0) f_.observe("db", pb::PHASE_STOPPED);
  } else {
    ++counts_.runs;
    auto& writer = at(f_.vm("db").node());
    write();
    if (chance_.one_in(2)) bring_up(writer);
    if (chance_.one_in(2)) write();
    end(writer);
  }
  pb::Command c;
  c.mutable_disk_detach()->set_name("data");
  f_.run(c);
  if (!disk()) throw failure("a disk can be taken from a VM that is stopped", "it cannot");
}

/// Where the cluster has it start, and from there to the next good copy.
bool world::start() {
  pb::Command c;
  c.mutable_disk_attach()->set_name("data");
  c.mutable_disk_attach()->set_vm("db");
  const auto got = f_.run(c);
  const auto started = got.error() == 0 ? f_.act("db", pb::VM_START) : got;
  if (started.error() != 0) note("the VM does not start: " + started.message());
  if (started.error() != 0) return false;
  for (std::size_t tries = 0; tries < hosts_.size(); ++tries) {
    auto vm = f_.vm("db");
    if (vm.node() == 0) {
      f_.place(vm.id(), vm.generation(), 0);
      vm = f_.vm("db");
    }
    if (vm.node() == 0) return false;
    auto& on = at(vm.node());
    if (!on.up) {  // the cluster has yet to learn that
      f_.node_down(on.id, on.incarnation);
      continue;
    }
    if (open(on)) return true;
    if (f_.vm("db").node() == on.id) return false;
  }
  return false;
}

/// False: the file there is not good enough. The VM has left, where there is a better one.
bool world::open(host& writer) {
  std::erase_if(under_way_, [&](const copying& c) { return c.from == writer.id; });
  const auto vm = f_.vm("db");
  const auto known = replication::decision_of(vm, {});
  const auto own = std::ranges::find(known.copies, node_id{writer.id}, &replication::copy::node);
  const bool is_new = own == known.copies.end() || own->stamp == 0;
  if (!is_new && !proves(writer, own->stamp)) {
    (void)change(writer, change_kind::OUT, writer.id, {});
    return false;
  }
  for (const auto& c : known.copies) {
    auto& h = at(c.node.value());
    if (h.id == writer.id || c.state != replication::copy_state::in_sync) continue;
    const bool is_equal = h.up && proves(h, c.stamp) && h.now.says == writer.now.says;
    if (!is_equal && !known.open) (void)change(writer, change_kind::OUT, h.id, {});
  }
  std::vector<std::uint64_t> in_step{writer.id};
  if (!known.open)
    for (const auto id : good_in_state())
      if (id != writer.id) in_step.push_back(id);
  const auto generation = f_.vm("db").copies_generation() + 1;
  for (const auto id : in_step) stamp(at(id), generation, word::whole);
  if (!change(writer, change_kind::OPEN, 0, in_step))
    throw failure("a VM opens its disks", "refused on host " + std::to_string(writer.id));
  note("the VM writes on host " + std::to_string(writer.id));
  if (!has_all(writer))
    throw failure("what was written is there",
                  "not all of it on host " + std::to_string(writer.id));
  truth_ = writer.now.data;
  unsure_.clear();
  f_.observe("db", pb::PHASE_RUNNING);
  return true;
}

std::vector<std::uint64_t> world::good_in_state() const {
  const auto vm = f_.vm("db");
  std::vector<std::uint64_t> out;
  for (const auto& c : vm.disks(0).copies())
    if (is_good(c)) out.push_back(c.node());
  return out;
}

void world::stamp(host& h, std::uint64_t generation, word is) {
  h.now.there = true;
  h.now.says = {generation, is, 0};
  h.now.writer = generation;
  h.synced = h.now;
  h.writer = std::max(h.writer, generation);
}

bool world::change(const host& writer, change_kind::What what, std::uint64_t copy,
                   const std::vector<std::uint64_t>& stamped) {
  const auto vm = f_.vm("db");
  pb::Command c;
  auto& said = *c.mutable_copies_change();
  said.set_vm(vm.id());
  said.set_node(writer.id);
  said.set_generation(vm.copies_generation());
  said.set_what(what);
  said.set_copy(copy);
  said.set_opener(1 + chance_.below(1'000'000));
  for (const auto id : stamped) said.add_stamped(id);
  return f_.run(c).error() == 0;
}

/// Done when each good copy has it.
void world::write() {
  const auto good = good_in_state();
  for (auto some = chance_.between(1, 5); some > 0; --some) {
    const auto cell = chance_.below(truth_.size());
    truth_.at(cell) = ++writes_;
    for (const auto id : good) at(id).now.data.at(cell) = writes_;
  }
  for (const auto id : good) at(id).synced = at(id).now;
}

void world::bring_up(host& writer) {
  const auto vm = f_.vm("db");
  for (const auto& c : vm.disks(0).copies()) {
    auto& h = at(c.node());
    if (is_good(c) || !h.up) continue;
    stamp(h, f_.vm("db").copies_generation() + 1, word::mixture);
    if (!change(writer, change_kind::REWRITE, h.id, {writer.id})) continue;
    h.now.data = writer.now.data;
    const auto generation = f_.vm("db").copies_generation() + 1;
    auto in_step = good_in_state();
    in_step.push_back(h.id);
    for (const auto id : in_step) stamp(at(id), generation, word::whole);
    (void)change(writer, change_kind::IN_SYNC, h.id, in_step);
  }
}

void world::end(host& writer) {
  if (chance_.one_in(4)) {  // what it wrote last, and nobody was told of, is on some copies
    const auto cell = chance_.below(truth_.size());
    ++writes_;
    for (const auto id : good_in_state())
      if (chance_.one_in(2)) at(id).now.data.at(cell) = writes_;
    unsure_.insert(cell);
    go_down(writer, false);
    f_.node_down(writer.id, writer.incarnation);
    f_.act("db", pb::VM_STOP);
    return;
  }
  const auto in_step = good_in_state();
  const auto generation = f_.vm("db").copies_generation() + 1;
  for (const auto id : in_step) stamp(at(id), generation, word::whole);
  (void)change(writer, change_kind::CLOSE, 0, in_step);
  f_.act("db", pb::VM_STOP);
  f_.observe("db", pb::PHASE_STOPPED);
}

}  // namespace blixard::sim::detached
