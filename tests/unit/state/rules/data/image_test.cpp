// Tests images: creating disks from them, tracking which nodes have their files, and when an image
// can be deleted.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "messages/domain/levels.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/data/snapshot_identity.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::ElementsAre;
using testing::fixture;
using testing::GiB;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

struct images : ::testing::Test {
  fixture f;
  void SetUp() override {
    for (const std::uint64_t id : {1, 2}) {
      auto n = fixture::node_of(id);
      n.set_level(limits::level);
      ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
    }
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
    ASSERT_EQ(code_of(add("debian", 'a')), errc::ok);
  }
  pb::Answer add(const std::string& name, char hash, std::uint64_t disk_bytes = 2 * GiB) {
    pb::Command c;
    c.mutable_image_add()->set_node(1);
    auto& image = *c.mutable_image_add()->mutable_image();
    image.set_name(name);
    auto& file = *image.add_files();
    file.set_hash(std::string(32, hash));
    file.set_bytes(GiB);
    file.set_disk_bytes(disk_bytes);
    file.set_format("qcow2");
    return f.run(c);
  }
  pb::Answer remove(const std::string& name) {
    pb::Command c;
    c.set_image_delete(name);
    return f.run(c);
  }
  pb::Answer restore(const std::string& vm, const std::string& image) {
    pb::Command c;
    c.mutable_snapshot_restore()->set_vm(vm);
    c.mutable_snapshot_restore()->set_image(image);
    c.mutable_snapshot_restore()->set_discard(true);
    return f.run(c);
  }
  pb::Answer create(const std::string& image, std::uint64_t disk_bytes = 0) {
    auto spec = fixture::spec_of("web");
    spec.set_image(image);
    spec.set_disk_bytes(disk_bytes);
    spec.set_desired(pb::DESIRED_STOPPED);
    return f.create(spec);
  }
  std::vector<std::uint64_t> nodes_of(const std::string& name) const {
    pb::Query q;
    q.set_image_show(name);
    const auto a = f.ask(q);
    const auto& nodes = a.images().items(0).files(0).nodes();
    return {nodes.begin(), nodes.end()};
  }
};

TEST_F(images, a_vm_gets_a_disk_based_on_its_image) {
  const auto created = create("debian").vm();
  EXPECT_EQ(created.spec().disk_bytes(), 2 * GiB) << "the disk size defaults to the image's";
  EXPECT_EQ(created.spec().backend(), pb::BACKEND_QEMU);
  ASSERT_EQ(created.disks_size(), 1);
  EXPECT_EQ(created.disks(0).base(), std::string(32, 'a'));
  EXPECT_EQ(created.disks(0).base_format(), "qcow2");
}

TEST_F(images, a_snapshot_name_may_refer_only_to_its_source_vm) {
  ASSERT_EQ(code_of(create("debian")), errc::ok);
  const auto add_of = [&](const std::string& name, const std::string& vm, char hash) {
    pb::Command c;
    c.mutable_image_add()->set_node(1);
    auto& image = *c.mutable_image_add()->mutable_image();
    image.set_name(name);
    if (!vm.empty()) {
      image.mutable_source()->set_vm(vm);
      image.mutable_source()->set_tenant("default");
    }
    auto& file = *image.add_files();
    file.set_hash(std::string(32, hash));
    file.set_disk_bytes(GiB);
    file.set_format("qcow2");
    return code_of(f.run(c));
  };
  EXPECT_EQ(add_of("web@before", "web", 'x'),
            testing::tested_level() >= named_with_vm_level ? errc::ok : errc::invalid_argument);
  EXPECT_EQ(code_of(restore("web", "before")),
            testing::tested_level() >= named_with_vm_level ? errc::ok : errc::not_found);
  EXPECT_EQ(add_of("db@before", "web", 'y'), errc::invalid_argument)
      << "the name refers to another VM";
  EXPECT_EQ(add_of("web@before", "", 'z'), errc::invalid_argument) << "the image is not a snapshot";
  EXPECT_EQ(add_of("acme/web@before", "web", 'z'), errc::invalid_argument)
      << "the name refers to another tenant";
}

TEST_F(images, a_clone_or_rollback_warns_only_if_its_snapshot_is_suspect) {
  const auto add_snapshot = [&](const std::string& name, const std::string& source) {
    const auto file =
        "files { hash: '" + std::string(32, name[0]) + "' disk_bytes: 4096 format: 'raw' }";
    return code_of(
        f.run(testing::from_text<pb::Command>("image_add { node: 1 image { name: '" + name + "' " +
                                              file + " source { vm: 'db' " + source + " } } }")));
  };
  ASSERT_EQ(add_snapshot("old", ""), errc::ok);
  ASSERT_EQ(add_snapshot("stopped", "stopped: true"), errc::ok);
  ASSERT_EQ(add_snapshot("new", "provenance { blixard: '1' }"), errc::ok);
  const auto warning = ElementsAre(HasSubstr("snapshot 'old' is suspect"));
  EXPECT_THAT(create("old", 2 * GiB).warnings(), warning);
  for (const auto* sound : {"stopped", "new", "debian"}) {
    const auto restored = restore("web", sound);
    EXPECT_EQ(restored.message(), "");
    EXPECT_THAT(restored.warnings(), IsEmpty()) << sound;
  }
  f.delete_now("web");
  EXPECT_THAT(create("debian").warnings(), IsEmpty());
  EXPECT_THAT(restore("web", "old").warnings(), warning);
}

TEST_F(images, a_vm_from_an_image_gets_a_first_boot_seed_by_default) {
  EXPECT_EQ(create("debian").vm().spec().has_first_boot(), testing::tested_level() >= seed_level);
  auto spec = fixture::spec_of("plain");
  EXPECT_FALSE(f.create(spec).vm().spec().has_first_boot()) << "this VM has no image";
}

TEST_F(images, a_vm_boots_its_own_disk_unless_the_image_has_no_operating_system) {
  if (testing::tested_level() < boot_own_image_level)
    GTEST_SKIP() << "at this feature level the default guest boots instead";
  const auto add_with = [&](const std::string& name, char hash, pb::Firmware firmware) {
    pb::Command c;
    c.mutable_image_add()->set_node(1);
    auto& image = *c.mutable_image_add()->mutable_image();
    image.set_name(name);
    image.set_firmware(firmware);
    auto& file = *image.add_files();
    file.set_hash(std::string(32, hash));
    file.set_disk_bytes(GiB);
    file.set_format("raw");
    return f.run(c);
  };
  ASSERT_EQ(code_of(add_with("windows", 'w', pb::FIRMWARE_UEFI)), errc::ok);
  ASSERT_EQ(code_of(add_with("data", 'd', pb::FIRMWARE_NONE)), errc::ok);
  ASSERT_EQ(code_of(create("data")), errc::ok) << "the image is a data disk";
  EXPECT_FALSE(f.vm("web").spec().boots_own_disk());
  f.act("web", pb::VM_DELETE);
  auto with_kernel = fixture::spec_of("own");
  with_kernel.set_image("windows");
  with_kernel.mutable_qemu()->set_kernel("/boot/vmlinuz");
  EXPECT_EQ(code_of(f.create(with_kernel)), errc::ok);
  EXPECT_TRUE(f.vm("own").spec().boots_own_disk()) << "never the default guest";
  ASSERT_EQ(code_of(create("debian")), errc::ok)
      << "the image was not inspected, so the VM's node decides";
  EXPECT_TRUE(f.vm("web").spec().boots_own_disk());
}

TEST_F(images, a_clone_inherits_the_kernel_of_the_source_vm) {
  if (testing::tested_level() < boot_own_image_level)
    GTEST_SKIP() << "at this feature level the default guest boots instead";
  auto spec = fixture::spec_of("first");
  spec.set_disk_bytes(GiB);
  spec.mutable_qemu()->set_kernel("/boot/vmlinuz");
  spec.mutable_qemu()->set_append("root=/dev/vda");
  ASSERT_EQ(code_of(f.create(spec)), errc::ok);
  pb::Command c;
  auto& taken = *c.mutable_image_add();
  taken.set_node(1);
  taken.mutable_image()->set_name("before");
  taken.mutable_image()->mutable_source()->set_vm_id(f.vm("first").id());
  auto& file = *taken.mutable_image()->add_files();
  file.set_hash(std::string(32, 's'));
  file.set_disk_bytes(GiB);
  file.set_format("raw");
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  const auto clone = create("before").vm().spec();
  EXPECT_EQ(clone.qemu().kernel(), "/boot/vmlinuz");
  EXPECT_EQ(clone.qemu().append(), "root=/dev/vda");
  EXPECT_TRUE(clone.boots_own_disk());
}

TEST_F(images, can_be_deleted_once_the_disks_based_on_them_have_been_created) {
  if (testing::tested_level() < independent_disks_level)
    GTEST_SKIP() << "at this feature level the VM must be deleted first";
  ASSERT_EQ(code_of(create("debian")), errc::ok);
  const auto refused = remove("debian");
  EXPECT_EQ(code_of(refused), errc::invalid_state);
  EXPECT_EQ(refused.hint(), "`vm start web` creates its disk");
  ASSERT_EQ(code_of(f.act("web", pb::VM_START)), errc::ok);
  EXPECT_EQ(remove("debian").hint(), "`wait vm web` waits until it has its disk");
  auto one = f.vm_report_for("web", pb::PHASE_RUNNING);
  one.set_disks(1);
  f.report(f.vm("web").node(), one);
  ASSERT_FALSE(f.vm("web").disks(0).format().empty()) << "the disk has been written to";
  pb::Query q;
  q.set_image_show("debian");
  EXPECT_EQ(f.ask(q).images().items(0).used_by_size(), 1);
  EXPECT_EQ(code_of(remove("debian")), errc::ok);
  EXPECT_EQ(code_of(f.act("web", pb::VM_STOP)), errc::ok) << "the VM works without the image";
}

TEST_F(images, can_be_deleted_if_another_image_has_the_same_file) {
  ASSERT_EQ(code_of(add("same", 'a')), errc::ok);
  ASSERT_EQ(code_of(create("same")), errc::ok);
  EXPECT_EQ(code_of(remove("debian")),
            testing::tested_level() >= independent_disks_level ? errc::ok : errc::invalid_state);
  EXPECT_EQ(code_of(remove("same")), errc::invalid_state);
  ASSERT_EQ(code_of(f.act("web", pb::VM_START)), errc::ok);
  EXPECT_EQ(f.vm("web").disks(0).base(), std::string(32, 'a'));
}

TEST_F(images, a_clone_gets_one_disk_per_disk_in_the_image) {
  pb::Command c;
  auto& both = *c.mutable_image_add();
  both.set_node(1);
  both.mutable_image()->set_name("both");
  for (const char* disk : {"", "data"}) {
    auto& file = *both.mutable_image()->add_files();
    file.set_disk(disk);
    file.set_hash(std::string(32, *disk == 0 ? 'o' : 'd'));
    file.set_disk_bytes(2 * GiB);
    file.set_format("raw");
  }
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  const auto created = create("both").vm();
  EXPECT_EQ(created.spec().attached_bytes(), 2 * GiB)
      << "the second disk counts for quotas and node capacity";
  ASSERT_EQ(created.disks_size(), 2);
  EXPECT_EQ(created.disks(1).name(), "data-web");
  EXPECT_EQ(created.disks(1).base(), std::string(32, 'd'));
  EXPECT_EQ(created.disks(1).bytes(), 2 * GiB);
  EXPECT_EQ(created.disks(1).id().size(), 16U);
  EXPECT_NE(created.disks(1).id(), created.disks(0).id());
  ASSERT_EQ(code_of(restore("web", "both")), errc::ok)
      << "although the clone's disks have different names";
  EXPECT_EQ(f.sm.vm("default", "web")->disks(1).base(), std::string(32, 'd'));

  auto spec = fixture::spec_of(std::string(59, 'x'));
  spec.set_image("both");
  spec.set_desired(pb::DESIRED_STOPPED);
  const auto long_named = f.create(spec);
  if (testing::tested_level() >= derived_names_level) {
    ASSERT_EQ(code_of(long_named), errc::ok) << long_named.message();
    EXPECT_EQ(long_named.vm().disks(1).name().size(), 63U);
    EXPECT_EQ(code_of(restore(spec.name(), "both")), errc::ok);
  } else {
    EXPECT_THAT(long_named.message(), HasSubstr("data-xxx")) << "too long for a name";
  }
  f.act("web", pb::VM_DELETE);
  pb::Command disk;
  disk.mutable_disk_create()->set_name("data-web");
  disk.mutable_disk_create()->set_bytes(GiB);
  const bool keeps_restored_disk = testing::tested_level() >= snapshot_identity_level;
  ASSERT_EQ(code_of(f.run(disk)), keeps_restored_disk ? errc::already_exists : errc::ok);
  if (testing::tested_level() < derived_names_level) {
    EXPECT_EQ(code_of(create("both")), errc::already_exists);
    return;
  }
  for (int number = 2; number < disk_number_max; ++number) {
    disk.mutable_disk_create()->set_name("data-web-" + std::to_string(number));
    disk.mutable_disk_create()->set_bytes(limits::MiB);
    ASSERT_EQ(code_of(f.run(disk)), errc::ok);
  }
  EXPECT_EQ(create("both").vm().disks(1).name(), "data-web-100") << "the first free name";
  EXPECT_EQ(code_of(restore("web", "both")), errc::ok);
  f.act("web", pb::VM_DELETE);
  disk.mutable_disk_create()->set_name("data-web-100");
  f.run(disk);  // unless it has outlived the clone
  EXPECT_EQ(code_of(create("both")), errc::already_exists);
}

/// Adds a temporary image, as used to restore a backup.
struct temporary_image : images {
  void SetUp() override {
    images::SetUp();
    add_passing();
  }
  void add_passing() {
    pb::Command c;
    auto& image = *c.mutable_image_add()->mutable_image();
    image.set_name("backup-1");
    image.set_passing(true);
    auto& file = *image.add_files();
    file.set_hash(std::string(32, 'p'));
    file.set_disk_bytes(GiB);
    file.set_format("raw");
    c.mutable_image_add()->set_node(1);
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  /// Asks for the temporary images to be cleaned up, as a node does. Returns true if "backup-1"
  /// still exists afterwards.
  bool survives_cleanup() {
    pb::Command c;
    c.mutable_image_files()->set_node(1);
    c.mutable_image_files()->set_incarnation(1);
    for (const char* name : {"backup-1", "debian", "none"})
      c.mutable_image_files()->add_passing(name);
    EXPECT_EQ(code_of(f.run(c)), errc::ok);
    EXPECT_EQ(nodes_of("debian"), std::vector<std::uint64_t>{1}) << "an ordinary image is kept";
    pb::Query q;
    q.set_image_show("backup-1");
    return code_of(f.ask(q)) == errc::ok;
  }
};

TEST_F(temporary_image, is_deleted_once_its_disk_has_been_written_to) {
  ASSERT_EQ(code_of(create("backup-1")), errc::ok);
  EXPECT_TRUE(survives_cleanup()) << "the disk has not been created yet";
  ASSERT_EQ(code_of(f.act("web", pb::VM_START)), errc::ok);
  f.observe("web", pb::PHASE_STARTING);
  EXPECT_TRUE(survives_cleanup());
  f.observe("web", pb::PHASE_RUNNING);
  EXPECT_FALSE(survives_cleanup()) << "although the VM's spec still names the image";
  f.act("web", pb::VM_RESTART);
  f.observe("web", pb::PHASE_RUNNING);
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

TEST_F(temporary_image, is_kept_for_a_second_restore_of_the_same_file) {
  ASSERT_EQ(code_of(create("backup-1")), errc::ok);
  ASSERT_EQ(code_of(f.act("web", pb::VM_START)), errc::ok);
  f.observe("web", pb::PHASE_RUNNING);
  ASSERT_FALSE(survives_cleanup());
  add_passing();
  EXPECT_TRUE(survives_cleanup()) << "although another VM was created from the same file";
}

TEST_F(temporary_image, is_deleted_with_the_last_vm_that_needs_it) {
  if (testing::tested_level() < replica_repair_level)
    GTEST_SKIP() << "requires a higher feature level";
  ASSERT_EQ(code_of(create("backup-1")), errc::ok);
  auto second = f.vm("web").spec();
  second.set_name("db");
  ASSERT_EQ(f.create(second).message(), "");
  f.delete_now("web");
  EXPECT_TRUE(survives_cleanup());
  f.delete_now("db");
  EXPECT_FALSE(survives_cleanup());
}

TEST_F(temporary_image, is_deleted_after_an_unrelated_vm_with_the_same_contents) {
  if (testing::tested_level() < replica_repair_level)
    GTEST_SKIP() << "requires a higher feature level";
  ASSERT_EQ(code_of(create("backup-1")), errc::ok);
  pb::Query query;
  query.set_image_show("backup-1");
  pb::Command add;
  add.mutable_image_add()->set_node(1);
  add.mutable_image_add()->mutable_image()->set_name("same");
  *add.mutable_image_add()->mutable_image()->mutable_files() =
      f.ask(query).images().items(0).files();
  ASSERT_EQ(f.run(add).message(), "");
  auto second = f.vm("web").spec();
  second.set_name("db");
  second.set_image("same");
  ASSERT_EQ(f.create(second).message(), "");
  f.delete_now("web");
  f.delete_now("db");
  EXPECT_FALSE(survives_cleanup());
}

TEST_F(temporary_image, is_deleted_after_a_day_if_unused) {
  EXPECT_TRUE(survives_cleanup()) << "other files of the backup may still be downloading";
  f.clock_ms += 25 * 3'600'000;
  EXPECT_FALSE(survives_cleanup());
}

TEST_F(images, are_rejected_if_missing_too_large_or_used_for_a_process) {
  EXPECT_THAT(create("debian", GiB).message(),
              HasSubstr(testing::worded("needs a disk of 2G", "needs a disk of 2 GiB")));
  EXPECT_EQ(code_of(create("none")), errc::not_found);
  auto process = fixture::spec_of("p");
  process.set_image("debian");
  process.mutable_process()->add_argv("true");
  EXPECT_EQ(code_of(f.create(process)), errc::invalid_argument);
}

TEST_F(images, names_must_be_unique_and_valid) {
  EXPECT_EQ(code_of(add("debian", 'a')), errc::ok) << "a retry after a lost response succeeds";
  EXPECT_EQ(code_of(add("debian", 'b')), errc::already_exists);
  EXPECT_EQ(code_of(add("No Name", 'b')), errc::invalid_argument);
}

TEST_F(images, cannot_be_deleted_while_a_vm_needs_them) {
  ASSERT_EQ(code_of(create("debian")), errc::ok);
  const auto refused = remove("debian");
  EXPECT_EQ(code_of(refused), errc::invalid_state);
  EXPECT_THAT(refused.message(), HasSubstr("'web'"));
  f.act("web", pb::VM_DELETE);
  EXPECT_EQ(code_of(remove("debian")), errc::ok);
  EXPECT_EQ(code_of(remove("debian")), errc::not_found);
}

TEST_F(images, track_which_nodes_have_their_files) {
  ASSERT_EQ(code_of(add("same", 'a')), errc::ok);
  pb::Command c;
  c.mutable_image_files()->set_node(2);
  c.mutable_image_files()->set_incarnation(1);
  c.mutable_image_files()->add_here(std::string(32, 'a'));
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  EXPECT_THAT(nodes_of("debian"), ElementsAre(1, 2));
  EXPECT_THAT(nodes_of("same"), ElementsAre(1, 2)) << "both images have the same file";
  c.mutable_image_files()->clear_here();
  c.mutable_image_files()->add_gone(std::string(32, 'a'));
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  EXPECT_THAT(nodes_of("debian"), ElementsAre(1));
  c.mutable_image_files()->set_incarnation(7);
  EXPECT_EQ(code_of(f.run(c)), errc::conflict) << "a report from another incarnation is rejected";
}

TEST_F(images, a_removed_node_is_not_listed_as_having_the_file) {
  f.node_down(1);
  EXPECT_THAT(nodes_of("debian"), ElementsAre(1)) << "the node may come back";
  pb::ConfChange change;
  change.add_changes()->set_op(pb::CONF_REMOVE);
  change.mutable_changes(0)->set_node(1);
  f.apply_bytes(change.SerializeAsString(), entry_kind::conf);
  EXPECT_EQ(nodes_of("debian").size(), testing::tested_level() < replica_repair_level ? 1U : 0U);
}

TEST_F(images, restoring_a_snapshot_replaces_the_disk_of_a_stopped_vm) {
  ASSERT_EQ(code_of(create("debian", 4 * GiB)), errc::ok);
  ASSERT_EQ(code_of(add("good", 'c', 4 * GiB)), errc::ok);
  ASSERT_EQ(code_of(add("large", 'd', 5 * GiB)), errc::ok);
  EXPECT_THAT(restore("web", "large").message(),
              HasSubstr(testing::worded("needs a disk of 5G", "needs a disk of 5 GiB")));
  const auto before = f.sm.vm("default", "web")->disks(0);
  ASSERT_EQ(code_of(restore("web", "good")), errc::ok);
  const auto after = f.sm.vm("default", "web")->disks(0);
  EXPECT_NE(after.id(), before.id()) << "the restore creates a new disk";
  EXPECT_EQ(after.base(), std::string(32, 'c'));
  EXPECT_THAT(after.copies(), IsEmpty());
  EXPECT_EQ(code_of(remove("good")), errc::invalid_state)
      << "the disk has not been created from the image yet";
  f.act("web", pb::VM_START);
  EXPECT_EQ(code_of(restore("web", "good")), errc::invalid_state) << "the VM is not stopped";
}

TEST_F(images, placement_prefers_nodes_that_have_the_image) {
  pb::Command c;
  auto& created = *c.mutable_image_add();
  created.set_node(2);
  auto& image = *created.mutable_image();
  image.set_name("near");
  auto& file = *image.add_files();
  file.set_hash(std::string(32, 'n'));
  file.set_disk_bytes(GiB);
  file.set_format("raw");
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  auto spec = fixture::spec_of("web");
  EXPECT_EQ(f.create(spec).vm().node(), 1U) << "a tie goes to the lower node ID";
  spec.set_name("db");
  spec.set_image("near");
  EXPECT_EQ(f.create(spec).vm().node(), 2U);
  for (int i = 0; i < 5; ++i) {
    spec.set_name("more" + std::to_string(i));
    spec.set_vcpus(1);
    f.create(spec);
  }
  EXPECT_EQ(f.vm("more4").node(), 1U) << "unless another node is much emptier";
}

TEST_F(images, a_replacement_disk_is_not_based_on_a_deleted_image) {
  ASSERT_EQ(code_of(create("debian", 4 * GiB)), errc::ok);
  ASSERT_EQ(code_of(add("good", 'c', 4 * GiB)), errc::ok);
  ASSERT_EQ(code_of(restore("web", "good")), errc::ok);
  f.act("web", pb::VM_START);
  f.observe("web", pb::PHASE_RUNNING);
  ASSERT_EQ(code_of(remove("good")), errc::ok) << "the disk has been created";
  f.node_down(f.vm("web").node());
  pb::Command c;
  auto& start = *c.mutable_vm_action();
  start.set_name("web");
  start.set_action(pb::VM_START);
  start.set_accept_loss(true);
  f.run(c);
  const auto disk = f.sm.vm("default", "web")->disks(0);
  EXPECT_EQ(disk.format(), "") << "the VM has a new disk";
  EXPECT_EQ(disk.base(), std::string(32, 'a')) << "the VM's original image";
}

}  // namespace
}  // namespace blixard::state
