// Tests VMs restored from backups. A restored VM gets its UUID, addresses and ports back, unless
// another VM is using them.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "messages/domain/levels.hpp"
#include "messages/uuid.hpp"
#include "runtime/state/core/level.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;
using testing::GiB;
using ::testing::HasSubstr;

struct restored_vm : ::testing::Test {
  fixture f;

  void SetUp() override {
    if (testing::tested_level() < restored_identity_level)
      GTEST_SKIP() << "at this feature level a restored VM is always a new VM";
    auto n = fixture::node_of(1);
    n.set_level(limits::level);
    ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
    ASSERT_EQ(code_of(f.run(add_image())), errc::ok);
    // so that "web" does not get the first address
    ASSERT_EQ(code_of(f.create("first")), errc::ok);
  }

  /// Returns the image of a backup that has a second disk.
  static pb::Image image_of_backup(const std::string& disk = "data") {
    pb::Image image;
    image.set_name("backup-1");
    image.set_passing(true);
    for (const auto& name : {std::string{}, disk}) {
      auto& file = *image.add_files();
      file.set_disk(name);
      file.set_hash(std::string(32, name.empty() ? 'o' : 'd'));
      file.set_disk_bytes(GiB);
      file.set_format("qcow2");
    }
    return image;
  }
  static pb::Command add_image(const std::string& disk = "data") {
    pb::Command c;
    c.mutable_image_add()->set_node(1);
    *c.mutable_image_add()->mutable_image() = image_of_backup(disk);
    return c;
  }

  pb::VmSpec spec() const {
    auto s = fixture::spec_of("web");
    s.set_image("backup-1");
    s.add_publish()->set_host(80);
    s.mutable_publish(0)->set_guest(8080);
    s.add_ports()->set_host(5432);
    s.mutable_ports(0)->set_guest(5432);
    s.mutable_first_boot()->set_user_data("#!/bin/sh\nmkfs.ext4 /dev/vdb");
    return s;
  }
  /// Builds a create command as the leader does, with unique 16-byte IDs for each VM.
  pb::VmCreate create(const std::string& name, const pb::Restored& identity) {
    pb::VmCreate out;
    *out.mutable_spec() = spec();
    out.mutable_spec()->set_name(name);
    *out.mutable_restored() = identity;
    out.set_uuid(std::string(uuid_bytes, static_cast<char>(++last_id_)));
    out.set_disk_id(std::string(uuid_bytes, static_cast<char>(++last_id_)));
    return out;
  }
  pb::Answer restore(const std::string& name, const pb::Restored& identity) {
    pb::Command c;
    *c.mutable_vm_create() = create(name, identity);
    return f.run(c);
  }
  /// Deletes the VM and reports from its node that the deletion is complete.
  void lose(const std::string& name) {
    f.act(name, pb::VM_DELETE, true);
    auto one = f.vm_report_for(name, pb::PHASE_STOPPED);
    one.set_gone(true);
    f.report(f.vm(name).node(), one);
    ASSERT_EQ(f.vm(name).id(), 0U);
  }
  static pb::Restored identity_of(const pb::Vm& vm) {
    pb::Restored identity;
    identity.set_uuid(vm.uuid());
    *identity.mutable_nics() = vm.nics();
    return identity;
  }

 private:
  int last_id_ = 0;
};

TEST_F(restored_vm, a_lost_vm_gets_its_uuid_address_and_ports_back) {
  const auto before = restore("web", {}).vm();
  ASSERT_EQ(before.uuid().size(), uuid_bytes);
  lose("web");
  f.run([] {
    pb::Command c;
    c.mutable_disk_delete()->set_name("data");
    return c;
  }());
  ASSERT_EQ(code_of(f.create("next")), errc::ok);  // another VM takes the next address
  const auto again = restore("web", identity_of(before));
  ASSERT_EQ(code_of(again), errc::ok) << again.message();
  EXPECT_EQ(again.vm().uuid(), before.uuid());
  EXPECT_TRUE(again.vm().booted()) << "the guest does not repeat its first boot";
  EXPECT_EQ(again.vm().nics(0).address(), before.nics(0).address());
  EXPECT_EQ(again.vm().nics(0).mac(), before.nics(0).mac());
  EXPECT_EQ(again.vm().spec().publish_size(), 1);
  EXPECT_EQ(again.vm().spec().ports_size(), 1);
  EXPECT_THAT(again.vm().spec().first_boot().user_data(), HasSubstr("mkfs"))
      << "the guest has recorded that the script already ran";
  ASSERT_EQ(again.vm().disks_size(), 2);
  EXPECT_EQ(again.vm().disks(1).name(), "data");
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

TEST_F(restored_vm, gets_a_new_identity_if_the_original_still_exists) {
  const auto original = restore("web", {}).vm();
  const auto copy = restore("web2", identity_of(original));
  ASSERT_EQ(code_of(copy), errc::ok) << copy.message();
  EXPECT_NE(copy.vm().uuid(), original.uuid());
  EXPECT_NE(copy.vm().nics(0).address(), original.nics(0).address());
  EXPECT_NE(copy.vm().nics(0).mac(), original.nics(0).mac());
  EXPECT_EQ(copy.vm().spec().publish_size(), 0);
  EXPECT_EQ(copy.vm().spec().ports_size(), 0);
  EXPECT_EQ(copy.vm().spec().first_boot().user_data(), "")
      << "the guest sees a new machine and would format its file systems again";
  EXPECT_EQ(copy.vm().disks(1).name(), "data-web2") << "the original VM has the disk 'data'";
}

TEST_F(restored_vm, a_backup_from_an_earlier_release_keeps_its_requested_address) {
  pb::Command c;
  *c.mutable_vm_create() = create("web", {});
  c.mutable_vm_create()->mutable_spec()->add_nics()->set_address("10.77.0.50");
  EXPECT_EQ(f.run(c).vm().nics(0).address(), "10.77.0.50");
  c.mutable_vm_create()->mutable_spec()->set_name("web2");
  const auto beside = f.run(c);
  ASSERT_EQ(code_of(beside), errc::ok) << beside.message();
  EXPECT_NE(beside.vm().nics(0).address(), "10.77.0.50");
}

TEST_F(restored_vm, is_rejected_if_an_explicitly_requested_port_or_address_is_taken) {
  const auto original = restore("web", {}).vm();
  auto identity = identity_of(original);
  identity.add_insists(pb::VmSpec::kPublishFieldNumber);
  EXPECT_THAT(restore("web2", identity).message(), HasSubstr("'web' publishes port 80"));
  identity.clear_insists();
  identity.add_insists(pb::VmSpec::kPortsFieldNumber);
  EXPECT_EQ(code_of(restore("web2", identity)), errc::unplaceable);
  identity.clear_insists();
  identity.add_insists(pb::VmSpec::kNicsFieldNumber);
  pb::Command c;
  *c.mutable_vm_create() = create("web2", identity);
  c.mutable_vm_create()->mutable_spec()->add_nics()->set_address(original.nics(0).address());
  EXPECT_THAT(f.run(c).message(), HasSubstr("'web' has " + original.nics(0).address()));
}

TEST_F(restored_vm, gets_its_mac_address_back_on_a_bridge_unless_it_is_taken) {
  auto c = pb::Command{};
  *c.mutable_vm_create() = create("web", {});
  c.mutable_vm_create()->mutable_spec()->clear_publish();
  c.mutable_vm_create()->mutable_spec()->clear_ports();
  c.mutable_vm_create()->mutable_spec()->add_nics()->set_network("bridge:br0");
  const auto before = f.run(c).vm();
  ASSERT_EQ(before.nics(0).mac().size(), 6U);
  *c.mutable_vm_create()->mutable_restored() = identity_of(before);
  c.mutable_vm_create()->mutable_spec()->set_name("web2");
  EXPECT_NE(f.run(c).vm().nics(0).mac(), before.nics(0).mac())
      << "the original VM has this MAC address";
  for (const char* name : {"web", "web2"}) lose(name);
  c.mutable_vm_create()->mutable_spec()->set_name("again");
  EXPECT_EQ(f.run(c).vm().nics(0).mac(), before.nics(0).mac());
}

TEST_F(restored_vm, can_be_validated_before_its_image_exists) {
  pb::Command c;
  *c.mutable_vm_check()->mutable_create() = create("web", {});
  auto& image = *c.mutable_vm_check()->mutable_image();
  image = image_of_backup();
  image.set_name("backup-2");
  c.mutable_vm_check()->mutable_create()->mutable_spec()->set_image("backup-2");
  const auto good = f.run(c);
  ASSERT_EQ(code_of(good), errc::ok) << good.message();
  EXPECT_EQ(good.vm().disks_size(), 2);
  EXPECT_EQ(good.vm().spec().attached_bytes(), GiB);
  EXPECT_EQ(f.vm("web").id(), 0U) << "the check creates nothing";
  auto& spec = *c.mutable_vm_check()->mutable_create()->mutable_spec();
  spec.set_memory_bytes(1000 * GiB);
  EXPECT_EQ(code_of(f.run(c)), errc::unplaceable);
  spec.set_desired(pb::DESIRED_STOPPED);
  EXPECT_EQ(code_of(f.run(c)), errc::ok) << "a stopped VM needs no node until it starts";
  spec.add_nics()->set_network("lab");
  EXPECT_EQ(code_of(f.run(c)), errc::not_found);
  image.clear_files();
  EXPECT_EQ(code_of(f.run(c)), errc::invalid_argument)
      << "the image comes from a client and must be validated";
}

TEST_F(restored_vm, does_not_reuse_the_uuid_of_an_existing_vm_without_disks) {
  const auto bare = [&](const std::string& name, const pb::Restored& identity) {
    pb::Command c;
    *c.mutable_vm_create() = create(name, identity);
    *c.mutable_vm_create()->mutable_spec() = fixture::spec_of(name);
    return f.run(c).vm();
  };
  const auto original = bare("bare", {});
  ASSERT_EQ(original.uuid().size(), uuid_bytes);
  EXPECT_NE(bare("copy", identity_of(original)).uuid(), original.uuid());
}

}  // namespace
}  // namespace blixard::state
