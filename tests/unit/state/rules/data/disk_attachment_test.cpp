// Tests hot-plugging disks into and out of a running VM, and the replicas of disks that are not
// attached to any VM.
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "messages/domain/levels.hpp"

#include <gmock/gmock.h>

#include "messages/domain/vm_replicas.hpp"
#include "messages/proto.hpp"
#include "runtime/consensus/controllers/disk_controller.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::ElementsAre;
using testing::fixture;
using testing::GiB;
using ::testing::IsEmpty;
using change = pb::CopiesChange;

constexpr std::int64_t timeout_ms = 600'000;
constexpr std::uint64_t second_ns = 1'000'000'000;

struct disk_hotplug : testing::named_disks {
  consensus::disk_controller leader{timeout_ms};
  std::uint64_t now_ns = second_ns;

  void SetUp() override {
    named_disks::SetUp();
    ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
    run_in_sync("db");
  }
  /// Closes the VM's disks and applies the pending attachments and detachments, as the VM's node
  /// does between stopping one relay and starting the next.
  errc apply_hotplug(const std::string& name) {
    const auto closed = change_replicas(name, change::CLOSE);
    const auto done = change_replicas(name, change::REFIT);
    return closed == errc::ok ? done : closed;
  }
  std::vector<std::string> disks_of(const std::string& vm) const {
    std::vector<std::string> out;
    const auto now = f.vm(vm);
    for (const auto& d : now.disks()) out.push_back(d.name());
    return out;
  }
  /// Advances time, then applies and returns the commands that the leader's disk controller
  /// proposes.
  std::vector<pb::Command> run_leader(std::uint64_t later_ns = 3 * second_ns) {
    now_ns += later_ns;
    std::vector<pb::Command> out;
    for (const auto& bytes : leader.due(f.sm, 1234, now_ns)) {
      pb::Command c;
      EXPECT_TRUE(parse(c, bytes));
      EXPECT_EQ(code_of(f.run(c)), errc::ok);
      out.push_back(std::move(c));
    }
    if (out.size() != 1 || !out[0].copy_place().check()) return out;
    auto checked = *f.sm.disk(out[0].copy_place().disk());
    for (const auto& c : checked.disk().copies()) {
      checked.set_node(c.node());
      (void)change_detached_replicas(checked, change::CHECKED, c.node());
    }
    return run_leader();
  }
  errc report_in_sync(const std::string& name, std::uint64_t to) {
    return change_detached_replicas(name, change::IN_SYNC, to);
  }
  errc change_detached_replicas(const std::string& name, change::What what, std::uint64_t copy) {
    return change_detached_replicas(*f.sm.disk(disk_key("default", name)), what, copy);
  }
  errc change_detached_replicas(const pb::NamedDisk& detached, change::What what,
                                std::uint64_t copy) {
    pb::Command c;
    auto& update = *c.mutable_copies_change();
    update.set_disk(detached.key());
    if (const auto node = f.sm.node(node_id{detached.node()}))
      update.set_incarnation(node->incarnation());
    update.set_node(detached.node());
    update.set_generation(detached.generation());
    update.set_what(what);
    update.set_copy(copy);
    return code_of(f.run(c));
  }
  /// Runs the leader and completes the replicas it requests, until the disk is ready to be plugged
  /// into the VM.
  void replicate_for_attach(const std::string& name, const std::string& vm) {
    for (int turn = 0; turn < 20 && f.vm(vm).joining().empty(); ++turn) {
      (void)run_leader();
      const auto detached = f.sm.disk(disk_key("default", name));
      for (const auto& c : detached->disk().copies())
        if (c.state() != pb::Disk::COPY_IN_SYNC) {
          EXPECT_EQ(report_in_sync(name, c.node()), errc::ok);
        }
    }
    EXPECT_THAT(f.vm(vm).joining(), ElementsAre(name));
  }
  void place(const std::string& name, std::uint64_t add, std::uint64_t drop) {
    pb::Command c;
    c.mutable_copy_place()->set_disk(disk_key("default", name));
    c.mutable_copy_place()->set_generation(f.sm.disk(disk_key("default", name))->generation());
    c.mutable_copy_place()->set_add(add);
    c.mutable_copy_place()->set_drop(drop);
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  void create_vm_from_image(const std::string& name, bool is_temporary = false) {
    pb::Command add;
    add.mutable_image_add()->set_node(1);
    auto& image = *add.mutable_image_add()->mutable_image();
    image.set_name("base");
    image.set_passing(is_temporary);
    image.add_files()->set_hash(std::string(32, 'h'));
    image.mutable_files(0)->set_disk_bytes(GiB);
    image.mutable_files(0)->set_format("raw");
    ASSERT_EQ(code_of(f.run(add)), errc::ok);
    auto spec = fixture::spec_of(name);
    spec.set_backend(pb::BACKEND_QEMU);
    spec.set_desired(pb::DESIRED_STOPPED);
    spec.set_image("base");
    auto create = fixture::create_command(spec, 0);
    create.mutable_vm_create()->set_uuid(std::string(16, 'x'));
    create.mutable_vm_create()->set_disk_id(std::string(16, 'y'));
    ASSERT_EQ(code_of(f.run(create)), errc::ok);
  }
  /// Creates an unattached disk that has data and replicas on two nodes.
  void create_used_disk(const std::string& name) {
    ASSERT_EQ(code_of(create_vm(name, GiB, 'e')), errc::ok);
    run_in_sync(name);
    stop(name);
    ASSERT_EQ(code_of(detach(name)), errc::ok);
    ASSERT_EQ(code_of(act(name, pb::VM_DELETE)), errc::ok);
  }
};

TEST_F(disk_hotplug, a_disk_is_refused_if_another_disk_of_the_vm_has_its_serial_number) {
  if (testing::tested_level() < unique_serials_level) GTEST_SKIP() << "needs feature level 6";
  const std::string serial = "postgres-production-";
  const auto shorter = serial.substr(0, serial.size() - 1);
  for (const auto& name : {serial + "data", serial + "wal", shorter, shorter + "2-wal"})
    ASSERT_EQ(create_disk(name).message(), "");
  ASSERT_EQ(attach(serial + "data", "db").message(), "");
  EXPECT_EQ(attach(serial + "wal", "db").message(),
            "the guest could not tell disk 'postgres-production-wal' from disk "
            "'postgres-production-data': both would have the serial number 'postgres-production-'")
      << "the other disk is still being attached";
  EXPECT_EQ(attach(serial + "data", "db").message(), "") << "a repeated request";
  ASSERT_EQ(apply_hotplug("db"), errc::ok);
  EXPECT_EQ(code_of(attach(serial + "wal", "db")), errc::conflict);
  EXPECT_EQ(attach(shorter, "db").message(), "");
  EXPECT_EQ(attach(shorter + "2-wal", "db").message(), "");
  ASSERT_EQ(code_of(create_vm("other", GiB, 'c')), errc::ok);
  EXPECT_EQ(attach(serial + "wal", "other").message(), "");
}

TEST_F(disk_hotplug, a_new_disk_is_attached_once_the_others_are_closed_and_uses_their_nodes) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  EXPECT_THAT(f.vm("db").joining(), ElementsAre("data"));
  EXPECT_EQ(f.vm("db").disks_size(), 1) << "the VM does not have the disk yet";
  EXPECT_EQ(change_replicas("db", change::REFIT), errc::invalid_state)
      << "the VM's disks are still open";
  ASSERT_EQ(apply_hotplug("db"), errc::ok);
  EXPECT_THAT(disks_of("db"), ElementsAre("", "data"));
  EXPECT_THAT(f.vm("db").joining(), IsEmpty());
  EXPECT_EQ(in_sync_nodes(f.vm("db").disks(0)), in_sync_nodes(f.vm("db").disks(1)));
  EXPECT_EQ(f.vm("db").spec().attached_bytes(), GiB);
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

TEST_F(disk_hotplug, a_growth_is_pending_while_the_node_reports_that_the_guest_lacks_it) {
  const auto pending = testing::tested_level() >= pending_growth_level ? GiB : 0;
  const auto report = [&](std::uint64_t bytes, std::uint64_t guest_bytes) {
    auto one = f.vm_report_for("db", pb::PHASE_RUNNING);
    auto& size = *one.add_disk_sizes();
    size.set_bytes(bytes);
    size.set_guest_bytes(guest_bytes);
    f.report(f.vm("db").node(), one);
    return disk("db").guest_bytes();
  };
  EXPECT_EQ(grow("db", 2 * GiB).disks().items(0).disk().guest_bytes(), 0U);
  EXPECT_EQ(report(2 * GiB, GiB), pending);
  EXPECT_EQ(report(GiB, GiB), pending) << "the report is about an earlier size";
  EXPECT_EQ(grow("db", 3 * GiB).disks().items(0).disk().guest_bytes(), pending);
  EXPECT_EQ(report(3 * GiB, 3 * GiB), 0U);
  EXPECT_EQ(report(3 * GiB, GiB), pending);
  stop("db");
  EXPECT_EQ(disk("db").guest_bytes(), 0U);
  EXPECT_EQ(grow("db", 4 * GiB).disks().items(0).disk().guest_bytes(), 0U);
}

TEST_F(disk_hotplug, a_killed_vm_with_replica_lag_migrates_only_if_its_replicas_were_drained) {
  auto spec = fixture::spec_of("lagging");
  spec.set_backend(pb::BACKEND_QEMU);
  spec.set_desired(pb::DESIRED_STOPPED);
  spec.set_disk_bytes(GiB);
  spec.set_copies(2);
  spec.set_copy_lag_seconds(5);
  ASSERT_EQ(code_of(f.run(fixture::create_command(spec, 0))), errc::ok);
  run_in_sync("lagging");
  const auto source = f.vm("lagging").node();
  const auto nodes = in_sync_nodes(disk("lagging"));
  const auto target = nodes.front() == source ? nodes.back() : nodes.front();
  const auto migrates_with = [&](std::uint64_t opener, std::uint64_t drained_opener) {
    pb::Command c;
    auto& open = *c.mutable_copies_change();
    open.set_vm(f.vm("lagging").id());
    open.set_node(source);
    open.set_generation(f.vm("lagging").copies_generation());
    open.set_what(change::OPEN);
    open.set_opener(opener);
    EXPECT_EQ(code_of(f.run(c)), errc::ok);
    EXPECT_EQ(change_replicas("lagging", change::IN_SYNC, target), errc::ok);
    c.mutable_vm_move()->set_name("lagging");
    c.mutable_vm_move()->set_to(target);
    c.mutable_vm_move()->set_cold(true);
    EXPECT_EQ(code_of(f.run(c)), errc::ok);
    auto one = f.vm_report_for("lagging", pb::PHASE_STOPPED);
    one.set_drained_opener(drained_opener);
    f.report(source, one);
    return f.vm("lagging").node() == target;
  };
  EXPECT_FALSE(migrates_with(7, 0));
  EXPECT_FALSE(migrates_with(8, 7)) << "an earlier run was drained, but not the last";
  EXPECT_EQ(migrates_with(9, 9), testing::tested_level() >= 3);
}

TEST_F(disk_hotplug, a_change_with_the_wrong_number_of_disks_is_rejected) {
  auto vm = f.vm("db");
  pb::Command c;
  auto& update = *c.mutable_copies_change();
  update.set_vm(vm.id());
  update.set_node(vm.node());
  update.set_generation(vm.copies_generation());
  update.set_what(change::CLOSE);
  update.set_disks(2);
  EXPECT_EQ(code_of(f.run(c)), errc::conflict);
  update.set_disks(1);
  EXPECT_EQ(code_of(f.run(c)), errc::ok);
}

TEST_F(disk_hotplug,
       a_disk_is_detached_once_the_guest_releases_it_and_can_be_reattached_until_then) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  ASSERT_EQ(apply_hotplug("db"), errc::ok);
  ASSERT_EQ(change_replicas("db", change::OPEN), errc::ok);
  const auto before = f.vm("db").copies_generation();
  ASSERT_EQ(code_of(detach("data")), errc::ok);
  EXPECT_TRUE(f.vm("db").disks(1).leaving());
  EXPECT_GT(f.vm("db").copies_generation(), before)
      << "requests that the node sent before the detach become stale";
  if (testing::tested_level() >= codes_level) {
    EXPECT_THAT(attach("data", "other").hint(), ::testing::HasSubstr("it is being detached"));
  }
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  EXPECT_FALSE(f.vm("db").disks(1).leaving());
  ASSERT_EQ(code_of(detach("data")), errc::ok);
  ASSERT_EQ(apply_hotplug("db"), errc::ok);
  EXPECT_THAT(disks_of("db"), ElementsAre(""));
  EXPECT_EQ(in_sync_nodes(disk("data")), in_sync_nodes(f.vm("db").disks(0)));
  EXPECT_EQ(code_of(detach("db")), errc::invalid_state) << "the VM's own disk is not hot-pluggable";
}

TEST_F(disk_hotplug, a_disk_being_detached_is_not_deleted_with_its_vm) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  ASSERT_EQ(apply_hotplug("db"), errc::ok);
  ASSERT_EQ(code_of(detach("data")), errc::ok);
  if (testing::tested_level() < keep_attached_disks_level) {
    EXPECT_EQ(code_of(act("db", pb::VM_DELETE)), errc::invalid_state)
        << "the guest still uses the disk";
    stop("db");
    EXPECT_THAT(disks_of("db"), ElementsAre(""));
  }
  ASSERT_EQ(code_of(act("db", pb::VM_DELETE)), errc::ok);
  ASSERT_EQ(code_of(report_gone("db")), errc::ok);
  EXPECT_EQ(code_of(show("data")), errc::ok);
}

TEST_F(disk_hotplug, a_disk_not_yet_created_from_its_image_can_be_attached_only_to_a_stopped_vm) {
  create_vm_from_image("copy");
  ASSERT_EQ(code_of(act("copy", pb::VM_DELETE, true)), errc::ok);
  EXPECT_EQ(code_of(attach("copy", "db")), errc::invalid_state);
  stop("db");
  EXPECT_EQ(code_of(attach("copy", "db")), errc::ok);
}

TEST_F(disk_hotplug, a_disk_that_is_detached_before_it_was_created_is_not_copied) {
  create_vm_from_image("copy");
  ASSERT_EQ(code_of(act("copy", pb::VM_START)), errc::ok);
  ASSERT_EQ(code_of(act("copy", pb::VM_STOP)), errc::ok);
  f.observe("copy", pb::PHASE_STOPPED);
  ASSERT_EQ(code_of(detach("copy")), errc::ok);
  ASSERT_EQ(disk("copy").copies_size(), 2);
  EXPECT_THAT(run_leader(), IsEmpty()) << "no node has a file to copy";
  EXPECT_THAT(f.ask(testing::from_text<pb::Query>("task_list {}")).tasks().items(), IsEmpty());
  ASSERT_EQ(code_of(attach("copy", "copy")), errc::ok);
  run_in_sync("copy");
  EXPECT_EQ(in_sync_nodes(disk("copy")).size(), 2U);
}

TEST_F(disk_hotplug, deleting_a_restored_disk_deletes_its_temporary_image) {
  if (testing::tested_level() < disk_backups_level) GTEST_SKIP() << "needs feature level 4";
  const auto images = [this] {
    return f.ask(testing::from_text<pb::Query>("image_list {}")).images().items_size();
  };
  create_vm_from_image("copy", true);
  ASSERT_EQ(code_of(detach("copy")), errc::ok);
  ASSERT_EQ(images(), 1);
  ASSERT_EQ(code_of(delete_disk("copy")), errc::ok);
  EXPECT_EQ(images(), 0);
}

TEST_F(disk_hotplug, a_disk_cannot_be_detached_from_a_vm_that_is_being_deleted) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  ASSERT_EQ(apply_hotplug("db"), errc::ok);
  ASSERT_EQ(code_of(act("db", pb::VM_DELETE)), errc::ok);
  EXPECT_EQ(code_of(detach("data")), errc::invalid_state);
}

TEST_F(disk_hotplug, a_pending_attachment_reserves_the_disk_and_completes_when_the_vm_stops) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  ASSERT_EQ(code_of(create_vm("web", GiB, 'e')), errc::ok);
  EXPECT_EQ(code_of(attach("data", "web")), errc::invalid_state);
  EXPECT_EQ(code_of(delete_disk("data")), errc::invalid_state);
  stop("db");
  EXPECT_THAT(disks_of("db"), ElementsAre("", "data"));
}

TEST_F(disk_hotplug, a_pending_attachment_completes_when_the_vm_stops_during_a_migration) {
  if (testing::tested_level() < replica_repair_level)
    GTEST_SKIP() << "requires a higher feature level";
  const auto source = f.vm("db").node();
  pb::Command c;
  c.mutable_vm_move()->set_name("db");
  c.mutable_vm_move()->set_anywhere(true);
  c.mutable_vm_move()->set_cold(true);
  ASSERT_EQ(f.run(c).message(), "");
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  ASSERT_EQ(code_of(act("db", pb::VM_STOP)), errc::ok);
  f.observe("db", pb::PHASE_STOPPED);
  EXPECT_NE(f.vm("db").node(), source);
  EXPECT_THAT(disks_of("db"), ElementsAre("", "data"));
}

TEST_F(disk_hotplug, deleting_a_vm_cancels_its_pending_attachments) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  ASSERT_EQ(code_of(act("db", pb::VM_DELETE)), errc::ok);
  ASSERT_EQ(code_of(report_gone("db")), errc::ok);
  EXPECT_EQ(f.sm.disk("default/data")->waits_for(), "");
}

TEST_F(disk_hotplug, an_existing_disk_is_replicated_to_the_vms_nodes_before_it_is_attached) {
  const auto locations = in_sync_nodes(f.vm("db").disks(0));
  create_used_disk("old");
  // Ensure that at least one of the VM's nodes has no replica of the disk.
  const auto replica_nodes = in_sync_nodes(disk("old"));
  const auto missing_nodes = [&] {
    std::vector<std::uint64_t> out;
    std::ranges::set_difference(locations, in_sync_nodes(disk("old")), std::back_inserter(out));
    return out;
  };
  if (missing_nodes().empty()) {
    pb::Command drop;
    drop.mutable_copy_place()->set_disk("default/old");
    drop.mutable_copy_place()->set_generation(f.sm.disk("default/old")->generation());
    drop.mutable_copy_place()->set_drop(replica_nodes[0]);
    ASSERT_EQ(code_of(f.run(drop)), errc::ok);
  }
  ASSERT_EQ(code_of(attach("old", "db")), errc::ok);
  EXPECT_THAT(f.vm("db").joining(), IsEmpty())
      << "attaching now would put another node's replicas of all disks out of sync";
  while (!missing_nodes().empty()) {
    const auto node = missing_nodes()[0];
    const auto proposed = run_leader();
    ASSERT_EQ(proposed.size(), 1u);
    ASSERT_EQ(proposed[0].copy_place().add(), node);
    EXPECT_EQ(f.sm.disk("default/old")->disk().copies().rbegin()->state(),
              pb::Disk::COPY_REWRITTEN);
    ASSERT_EQ(report_in_sync("old", node), errc::ok);
  }
  ASSERT_EQ(run_leader().size(), 1u);
  ASSERT_THAT(f.vm("db").joining(), ElementsAre("old"));
  ASSERT_EQ(apply_hotplug("db"), errc::ok);
  EXPECT_EQ(in_sync_nodes(f.vm("db").disks(0)), locations) << "all replicas stayed in sync";
  EXPECT_THAT(run_leader(), IsEmpty());
}

TEST_F(disk_hotplug, an_unattached_disk_gets_a_new_replica_if_a_node_stays_down) {
  create_used_disk("old");
  const auto replica_nodes = in_sync_nodes(disk("old"));
  ASSERT_EQ(replica_nodes.size(), 2u);
  EXPECT_THAT(run_leader(), IsEmpty());
  f.node_down(replica_nodes[1], replica_nodes[1] * 100);
  EXPECT_THAT(run_leader(), IsEmpty()) << "the node may still come back";
  const auto proposed = run_leader(timeout_ms * 1'000'000);
  ASSERT_EQ(proposed.size(), 1u);
  const auto fresh = proposed[0].copy_place().add();
  EXPECT_EQ(fresh, 6 - replica_nodes[0] - replica_nodes[1]);
  EXPECT_EQ(in_sync_nodes(disk("old")), replica_nodes)
      << "the replica on the node that is down is still in sync";
  EXPECT_THAT(run_leader(), IsEmpty()) << "the new replica is being synchronised";
  ASSERT_EQ(report_in_sync("old", fresh), errc::ok);
  const auto dropped = run_leader();
  ASSERT_EQ(dropped.size(), 1u);
  EXPECT_EQ(dropped[0].copy_place().drop(), replica_nodes[1]);
  EXPECT_EQ(in_sync_nodes(disk("old")).size(), 2u);
  EXPECT_THAT(run_leader(), IsEmpty());
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

TEST_F(disk_hotplug, an_in_sync_report_with_a_stale_generation_is_rejected) {
  create_used_disk("old");
  const auto replica_nodes = in_sync_nodes(disk("old"));
  const auto fresh = 6 - replica_nodes[0] - replica_nodes[1];
  place("old", fresh, 0);
  const auto late = *f.sm.disk("default/old");
  place("old", 0, fresh);
  EXPECT_EQ(change_detached_replicas(late, change::IN_SYNC, fresh), errc::conflict);
}

TEST_F(disk_hotplug, a_source_replica_found_to_be_out_of_date_is_rebuilt_from_another) {
  create_used_disk("old");
  const auto replica_nodes = in_sync_nodes(disk("old"));
  const auto fresh = 6 - replica_nodes[0] - replica_nodes[1];
  place("old", fresh, 0);
  const auto source = f.sm.disk("default/old")->node();
  const auto other = replica_nodes[0] + replica_nodes[1] - source;
  EXPECT_EQ(change_detached_replicas("old", change::OUT, other), errc::conflict)
      << "a node may mark only its own replica as out of date";
  ASSERT_EQ(change_detached_replicas("old", change::OUT, source), errc::ok);
  EXPECT_EQ(f.sm.disk("default/old")->node(), other);
  EXPECT_THAT(in_sync_nodes(disk("old")), ElementsAre(other));
  EXPECT_EQ(change_detached_replicas("old", change::OUT, other), errc::invalid_state)
      << "no other replica is in sync";
  ASSERT_EQ(report_in_sync("old", source), errc::ok);
  ASSERT_EQ(report_in_sync("old", fresh), errc::ok);
  EXPECT_EQ(in_sync_nodes(disk("old")).size(), 3u);
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

TEST_F(disk_hotplug, the_disk_of_a_killed_vm_can_be_attached_to_a_running_vm) {
  const auto locations = in_sync_nodes(f.vm("db").disks(0));
  ASSERT_EQ(code_of(create_vm("old", GiB, 'e')), errc::ok);
  run_in_sync("old");
  ASSERT_EQ(code_of(act("old", pb::VM_DELETE, true)), errc::ok);
  ASSERT_EQ(code_of(report_gone("old")), errc::ok);
  ASSERT_TRUE(f.sm.disk("default/old")->open()) << "the replicas may differ";
  ASSERT_EQ(in_sync_nodes(disk("old")).size(), 2u);
  EXPECT_THAT(run_leader(), IsEmpty()) << "no replica is chosen until the disk is needed";
  ASSERT_EQ(code_of(attach("old", "db")), errc::ok);
  ASSERT_EQ(run_leader().size(), 1u);
  EXPECT_EQ(in_sync_nodes(disk("old")).size(), 1u)
      << "the other replicas are rebuilt from the chosen one";
  replicate_for_attach("old", "db");
  ASSERT_EQ(apply_hotplug("db"), errc::ok);
  EXPECT_THAT(disks_of("db"), ElementsAre("", "old"));
  EXPECT_EQ(in_sync_nodes(f.vm("db").disks(0)), locations);
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

TEST_F(disk_hotplug, a_disk_with_all_replicas_on_other_nodes_can_be_attached) {
  for (const std::uint64_t id : {4, 5}) join_node(id, id * 100);
  const auto locations = in_sync_nodes(f.vm("db").disks(0));
  create_used_disk("old");
  for (const std::uint64_t id : {1, 2, 3, 4, 5}) {
    const auto replica_nodes = in_sync_nodes(disk("old"));
    if (std::ranges::find(locations, id) != locations.end() ||
        std::ranges::find(replica_nodes, id) != replica_nodes.end())
      continue;
    place("old", id, 0);
    ASSERT_EQ(report_in_sync("old", id), errc::ok);
  }
  for (const auto id : locations) place("old", 0, id);
  ASSERT_EQ(in_sync_nodes(disk("old")).size(), replicas_max);
  ASSERT_EQ(code_of(attach("old", "db")), errc::ok);
  replicate_for_attach("old", "db");
  ASSERT_EQ(apply_hotplug("db"), errc::ok);
  EXPECT_EQ(in_sync_nodes(f.vm("db").disks(0)), locations);
}

}  // namespace
}  // namespace blixard::state
