// Property tests over random logs. The same log must give the same bytes, a snapshot must lose
// nothing, and every incrementally maintained value must equal the value computed from scratch.
#include <google/protobuf/stubs/logging.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <set>
#include <thread>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/tables/machine.hpp"
#include "tests/unit/state/random_log.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;
using testing::random_log;

constexpr int seeds = 40;
constexpr int entries = 400;

const snapshot_context context{cluster_id{77},
                               {{node_id{1}, node_id{2}}, {}, {node_id{3}}, {}, true}};

std::string bytes_of(const machine& sm) { return std::string{sm.view().encode(context).text()}; }

TEST(determinism, the_same_log_gives_equal_answers_digests_and_snapshots) {
  for (int seed = 0; seed < seeds; ++seed) {
    random_log log(static_cast<std::uint64_t>(seed));
    machine a;
    machine b;
    for (int i = 0; i < entries; ++i) {
      const entry e = log.next(a);
      const auto ra = a.apply(e);
      const auto rb = b.apply(e);
      ASSERT_EQ(ra.answer->SerializeAsString(), rb.answer->SerializeAsString()) << "seed " << seed;
      ASSERT_EQ(a.digest(), b.digest()) << "seed " << seed << " entry " << i;
    }
    ASSERT_EQ(bytes_of(a), bytes_of(b)) << "seed " << seed;
  }
}

TEST(determinism, restoring_snapshots_along_the_way_does_not_change_the_result) {
  for (int seed = 0; seed < seeds; ++seed) {
    random_log log(1000 + static_cast<std::uint64_t>(seed));
    machine a;
    machine b;
    for (int i = 0; i < entries; ++i) {
      if (i % 67 == 66) {
        machine restored;
        const auto loaded = restored.load(b.view().encode(context).bytes());
        ASSERT_TRUE(loaded) << loaded.error().message << " seed " << seed << " entry " << i;
        ASSERT_EQ(loaded->cluster, context.cluster);
        ASSERT_EQ(loaded->conf, context.conf);
        ASSERT_EQ(restored.size().bytes, b.size().bytes) << "seed " << seed << " entry " << i;
        b = std::move(restored);
      }
      const entry e = log.next(a);
      const auto ra = a.apply(e);
      const auto rb = b.apply(e);
      ASSERT_EQ(ra.answer->SerializeAsString(), rb.answer->SerializeAsString())
          << "seed " << seed << " entry " << i;
      ASSERT_EQ(a.digest(), b.digest()) << "seed " << seed << " entry " << i;
    }
    ASSERT_EQ(bytes_of(a), bytes_of(b)) << "seed " << seed;
  }
}

TEST(determinism, a_scratch_copy_and_its_machine_do_not_see_each_others_changes) {
  for (int seed = 0; seed < seeds / 4; ++seed) {
    random_log log(3000 + static_cast<std::uint64_t>(seed));
    random_log other_log(4000 + static_cast<std::uint64_t>(seed));
    machine a, never_copied, copy, rebuilt;
    for (int i = 0; i < entries; ++i) {
      if (i % 50 == 0) {
        copy = a.scratch_copy();
        ASSERT_TRUE(rebuilt.load(copy.view().encode(context).bytes()));
      }
      const entry e = log.next(a);
      ASSERT_EQ(a.apply(e).answer->SerializeAsString(),
                never_copied.apply(e).answer->SerializeAsString())
          << "seed " << seed << " entry " << i;
      auto tried = other_log.next(copy);
      tried.term = e.term;
      ASSERT_EQ(copy.apply(tried).answer->SerializeAsString(),
                rebuilt.apply(tried).answer->SerializeAsString())
          << "seed " << seed << " entry " << i;
    }
    ASSERT_EQ(bytes_of(a), bytes_of(never_copied)) << "seed " << seed;
  }
}

TEST(determinism, the_rolling_digest_equals_the_digest_computed_from_scratch) {
  for (int seed = 0; seed < seeds; ++seed) {
    random_log log(2000 + static_cast<std::uint64_t>(seed));
    machine sm;
    for (int i = 0; i < entries; ++i) {
      sm.apply(log.next(sm));
      if (i % 10 != 0) continue;
      ASSERT_EQ(sm.digest(), sm.digest_from_scratch()) << "seed " << seed;
    }
  }
}

/// Checks the inventory's allocations and totals against the sum of all VMs and unattached disks.
void expect_inventory_adds_up(const machine& sm, const std::string& where) {
  std::map<node_id, resources> allocated;
  std::array<std::uint64_t, phase_count> phases{};
  std::map<std::pair<std::string, node_id>, std::uint32_t> groups;
  for (std::uint64_t id = 1; id <= sm.applied_index().value(); ++id) {
    const auto vm = sm.vm(vm_id{id});
    if (!vm) continue;
    ++phases[static_cast<std::size_t>(vm->phase())];
    const auto slot = reserved_node_of(*vm);
    const auto& s = vm->spec();
    if (!vm->disks().empty())
      for (const auto& copy : vm->disks(0).copies())
        if (node_id{copy.node()} != slot)
          allocated[node_id{copy.node()}].disk_bytes += disk_bytes_of(s);
    if (!slot) continue;
    // Until its next start, a VM also holds the resources that it was started with.
    const auto& has = vm->runs_as();
    const auto& group = s.placement().anti_affinity_group();
    std::set<std::uint32_t> ports;
    for (const auto* all : {&s.ports(), &has.ports()})
      for (const auto& p : *all) ports.insert(p.host());
    allocated[slot].disk_bytes += disk_bytes_of(s);
    // The target node of a migration reserves capacity for the VM.
    for (const auto node : {slot, node_id{vm->has_move() ? vm->move_to() : 0}}) {
      if (!node) continue;
      allocated[node] +=
          {std::max(s.vcpus(), has.vcpus()), std::max(s.memory_bytes(), has.memory_bytes()), 0};
      if (!group.empty()) ++groups[{group_name(s.tenant(), group), node}];
      for (const auto port : ports) ++groups[{port_name(port), node}];
    }
  }
  pb::Query detached;
  detached.mutable_disk_list();
  const auto disks = sm.answer(testing::with_caller(sm, detached));
  for (const auto& disk : disks.disks().items())
    for (const auto& copy : disk.disk().copies())
      allocated[node_id{copy.node()}].disk_bytes += disk.disk().bytes();
  const auto in = sm.inventory();
  EXPECT_EQ(in->sums.vms, phases) << where;
  resources all;
  std::array<std::uint64_t, node_state_count> states{};
  in->nodes.for_each([&](const node_usage& n) {
    ++states[static_cast<std::size_t>(n.info->state())];
    EXPECT_EQ(n.allocated, allocated[n.id]) << where;
    const auto state = n.info->state();
    if (state != pb::NODE_DOWN && state != pb::NODE_LEFT) all += n.allocated;
    for (const char* group : {"default/g", "other/g", "/8080", "/8081"}) {
      const std::uint32_t counted = groups[{group, n.id}];
      EXPECT_EQ(in->group_count(group, n.id), counted) << where;
      if (group[0] == '/') {
        EXPECT_LE(counted, 1U) << where << ": a host port is used twice on one node";
      }
    }
  });
  EXPECT_EQ(in->sums.allocated, all) << where;
  EXPECT_EQ(in->sums.nodes_by_state, states) << where;
}

TEST(determinism, allocations_totals_and_groups_are_the_sum_of_the_vms) {
  for (int seed = 0; seed < 20; ++seed) {
    random_log log(3000 + static_cast<std::uint64_t>(seed));
    machine sm;
    for (int i = 0; i < entries; ++i) {
      sm.apply(log.next(sm));
      if (i % 20 == 0)
        expect_inventory_adds_up(sm,
                                 "seed " + std::to_string(seed) + " entry " + std::to_string(i));
    }
  }
}

TEST(determinism, no_node_is_ever_allocated_beyond_its_capacity_by_a_placement) {
  for (int seed = 0; seed < 20; ++seed) {
    random_log log(4000 + static_cast<std::uint64_t>(seed));
    machine sm;
    for (int i = 0; i < entries; ++i) {
      const auto before = sm.inventory();
      const auto r = sm.apply(log.next(sm));
      for (const auto id : r.changed.vms) {
        const auto vm = sm.vm(id);
        if (!vm || vm->node() == 0) continue;
        const auto* was = before->find(node_id{vm->node()});
        const auto in = sm.inventory();
        const auto* now = in->find(node_id{vm->node()});
        if (was != nullptr && was->allocated.memory_bytes < now->allocated.memory_bytes) {
          EXPECT_LE(now->allocated.memory_bytes, now->capacity.memory_bytes) << "seed " << seed;
          EXPECT_LE(now->allocated.vcpus, now->capacity.vcpus) << "seed " << seed;
          EXPECT_EQ(now->info->state(), pb::NODE_READY) << "seed " << seed;
        }
      }
    }
  }
}

TEST(determinism, inventory_versions_change_exactly_when_apply_reports_a_change) {
  random_log log(5000);
  machine sm;
  for (int i = 0; i < 2000; ++i) {
    const auto before = sm.inventory();
    const auto r = sm.apply(log.next(sm));
    const auto after = sm.inventory();
    ASSERT_EQ(r.changed.inventory, after->version != before->version) << i;
    ASSERT_EQ(r.changed.summary, after->summary_version != before->summary_version) << i;
    ASSERT_EQ(after == before, !r.changed.summary)
        << "the same inventory is returned until it changes";
    if (r.changed.inventory) {
      ASSERT_EQ(after->version, sm.applied_index());
    }
  }
}

TEST(determinism, a_reused_result_reports_only_the_changes_of_the_latest_entry) {
  random_log log(5001);
  machine sm;
  machine same;
  applied_result reused;  // reused for every entry, as on a real node
  std::size_t disks = 0;
  for (int i = 0; i < 2000; ++i) {
    const entry e = log.next(sm);
    const auto fresh = sm.apply(e);
    same.apply(e, reused);
    ASSERT_EQ(reused.changed, fresh.changed) << i;
    disks += fresh.changed.disks.size();
  }
  EXPECT_GT(disks, 0U);
}

TEST(determinism, a_decision_made_at_the_current_version_is_never_planned_again) {
  // The planner and apply must agree: the VM is placed on the node that `plan` chose. VMs with an
  // image are skipped, because they may be placed on a node that has the image instead.
  for (int seed = 0; seed < 20; ++seed) {
    random_log log(6000 + static_cast<std::uint64_t>(seed));
    machine sm;
    int created = 0;
    for (int i = 0; i < entries; ++i) {
      entry e = log.next(sm);
      pb::Command c;
      if (e.kind == entry_kind::normal && c.ParseFromString(std::string{e.data.text()}) &&
          c.has_vm_create() && c.vm_create().spec().image().empty()) {
        c.clear_client();
        auto spec = c.vm_create().spec();
        fill_defaults(spec);
        const auto decision = plan(*sm.inventory(), spec);
        *c.mutable_vm_create()->mutable_decision() = decision;
        e.data = slice::copy_of(c.SerializeAsString());
        const auto r = sm.apply(e);
        if (code_of(*r.answer) == errc::unplaceable) {
          ASSERT_EQ(decision.node(), 0);
        }
        if (code_of(*r.answer) == errc::ok && spec.desired() == pb::DESIRED_RUNNING) {
          ASSERT_EQ(r.answer->vm().node(), decision.node());
          ++created;
        }
      } else {
        sm.apply(e);
      }
    }
    EXPECT_GT(created, 0) << "seed " << seed;
  }
}

TEST(determinism, a_vm_with_a_disk_is_only_assigned_to_a_node_that_has_the_disk) {
  std::size_t bound = 0;
  for (int seed = 0; seed < 20; ++seed) {
    random_log log(7000 + static_cast<std::uint64_t>(seed));
    machine sm;
    for (int i = 0; i < entries; ++i) {
      const auto r = sm.apply(log.next(sm));
      for (const auto id : r.changed.vms) {
        const auto vm = sm.vm(id);
        if (!vm || vm->node() == 0 || vm->disks().empty()) continue;
        const auto locations = locations_of(*vm, 1);
        // A VM whose replica was given up waits on its old node only until it has stopped there.
        const bool is_leaving = vm->phase() == pb::PHASE_STOPPING && vm->move_to() != 0 &&
                                std::ranges::count(locations, vm->move_to()) != 0;
        ASSERT_TRUE(is_leaving || std::ranges::count(locations, vm->node()) != 0)
            << seed << " entry " << i << ": " << vm->ShortDebugString();
        ++bound;
      }
    }
  }
  EXPECT_GT(bound, 50U);
}

// ---------------------------------------------------------------- snapshots

/// Returns a state machine filled by a random log.
machine sample() {
  random_log log(42);
  machine sm;
  for (int i = 0; i < 300; ++i) sm.apply(log.next(sm));
  return sm;
}

TEST(snapshot, an_empty_snapshot_can_be_loaded) {
  machine sm;
  machine other = sample();
  ASSERT_TRUE(other.load(sm.view().encode(context).bytes()));
  EXPECT_EQ(other.applied_index(), log_index{});
  EXPECT_EQ(other.size().keys, 0);
  EXPECT_EQ(bytes_of(other), bytes_of(sm));
}

TEST(snapshot, a_view_does_not_see_what_is_applied_later) {
  fixture f;
  f.register_node(1);
  for (int i = 0; i < 500; ++i) f.put("k" + std::to_string(i), "old");
  f.create("web", 1);
  const auto view = f.sm.view();
  const auto before = std::string{view.encode(context).text()};
  for (int i = 0; i < 500; i += 2) f.put("k" + std::to_string(i), "new");
  for (int i = 1; i < 500; i += 2) f.del("k" + std::to_string(i));
  f.act("web", pb::VM_DELETE);
  EXPECT_EQ(std::string{view.encode(context).text()}, before);
  machine restored;
  ASSERT_TRUE(restored.load(view.encode(context).bytes()));
  EXPECT_EQ(restored.applied_index(), view.index());
  EXPECT_EQ(restored.size().keys, 500);
}

TEST(snapshot, is_written_in_chunks_and_stops_when_the_sink_fails) {
  fixture f;
  for (int i = 0; i < 100; ++i) f.put("k" + std::to_string(i), std::string(10'000, 'x'));
  std::size_t chunks = 0;
  EXPECT_TRUE(f.sm.view().write(context, [&](auto) { return ++chunks > 0; }));
  EXPECT_GT(chunks, 10);
  std::size_t taken = 0;
  EXPECT_FALSE(f.sm.view().write(context, [&](auto) { return ++taken < 3; }));
  EXPECT_EQ(taken, 3);
}

TEST(snapshot, every_flipped_bit_is_detected_or_harmless_and_a_failed_load_changes_nothing) {
  const google::protobuf::LogSilencer quiet;  // flipped bits produce invalid UTF-8
  const machine source = sample();
  const std::string good = bytes_of(source);
  machine target = sample();
  target.apply(entry{term{9}, target.applied_index().next(), entry_kind::normal, {}});
  const auto untouched = bytes_of(target);
  std::size_t refused = 0;
  std::size_t tried = 0;
  for (std::size_t at = 0; at < good.size(); at += 7) {
    std::string bad = good;
    bad[at] = static_cast<char>(bad[at] ^ (1 << (at % 8)));
    ++tried;
    machine sm;
    if (const auto loaded = sm.load(std::as_bytes(std::span{bad})); !loaded) {
      ++refused;
      continue;
    }
    // A flip can go unnoticed only in data that the digest does not cover: the header's context
    // (which the caller checks), derived fields (allocation), and the text of cached answers.
    EXPECT_EQ(sm.digest(), source.digest()) << "byte " << at;
  }
  EXPECT_GT(refused * 100, tried * 80) << "most undetected flips are in cached error messages";
  EXPECT_FALSE(target.load(std::as_bytes(std::span{good}.first(good.size() - 1))));
  EXPECT_EQ(bytes_of(target), untouched) << "a refused snapshot changes nothing";
}

TEST(snapshot, every_truncation_is_refused) {
  fixture f;
  f.register_node(1);
  f.create("web", 1);
  f.put("k", "v");
  const std::string good = bytes_of(f.sm);
  for (std::size_t size = 0; size < good.size(); ++size) {
    machine sm;
    EXPECT_FALSE(sm.load(std::as_bytes(std::span{good}.first(size)))) << size;
  }
}

TEST(snapshot, a_newer_format_is_unsupported) {
  pb::SnapshotRecord r;
  r.mutable_header()->set_format(2);
  const std::string body = r.SerializeAsString();
  const std::string bytes = std::string(1, static_cast<char>(body.size())) + body;
  machine sm;
  const auto loaded = sm.load(std::as_bytes(std::span{bytes}));
  ASSERT_FALSE(loaded);
  EXPECT_EQ(loaded.error().code, errc::unsupported);
}

TEST(snapshot, can_be_written_by_another_thread_while_entries_are_applied) {
  fixture f;
  f.register_node(1);
  for (int i = 0; i < 2000; ++i) f.put("k" + std::to_string(i), std::string(100, 'a'));
  const auto view = f.sm.view();
  std::string from_thread;
  std::thread writer([&] {
    view.write(context, [&](std::span<const std::byte> chunk) {
      from_thread.append(reinterpret_cast<const char*>(chunk.data()), chunk.size());
      return true;
    });
  });
  for (int i = 0; i < 2000; ++i) f.put("k" + std::to_string(i), std::string(100, 'b'));
  for (int i = 0; i < 50; ++i) f.create("vm" + std::to_string(i));
  writer.join();
  machine restored;
  ASSERT_TRUE(restored.load(std::as_bytes(std::span{from_thread})));
  EXPECT_EQ(restored.applied_index(), view.index());
  EXPECT_EQ(restored.digest(), restored.digest_from_scratch());
}

TEST(snapshot, preserves_sessions) {
  fixture f;
  auto c = fixture::put_command("k", "v");
  c.set_client("c1");
  c.set_seq(12);
  const auto first = f.run(c);
  machine restored;
  ASSERT_TRUE(restored.load(f.sm.view().encode(context).bytes()));
  f.sm = std::move(restored);
  const auto again = f.apply(c);
  EXPECT_TRUE(again.duplicate);
  EXPECT_EQ(again.answer->SerializeAsString(), first.SerializeAsString());
}

}  // namespace
}  // namespace blixard::state
