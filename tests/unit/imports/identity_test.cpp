// Tests user-supplied MAC addresses and UUIDs: a VM keeps them, and no other VM can have the same
// ones.
#include "messages/domain/identity.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "runtime/state/rules/network/networks.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;

struct given_identity : ::testing::Test {
  const std::string mac = "\x52\x54\x01\x02\x03\x04";
  const std::string uuid = std::string(uuid_bytes, 'u');
  fixture f;

  void SetUp() override {
    auto n = fixture::node_of(1);
    n.set_level(limits::level);
    ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
    pb::Command c;
    c.mutable_cluster_level()->set_level(limits::level);
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  static pb::VmSpec spec(const std::string& name, const std::string& nic, const std::string& id) {
    auto out = fixture::spec_of(name);
    out.set_desired(pb::DESIRED_STOPPED);
    out.add_nics()->set_mac(nic);
    out.set_uuid(id);
    return out;
  }
  /// Applies `vm set web`, with --network if `nic` has a network.
  pb::Answer set(const pb::NicSpec& nic) {
    pb::Command c;
    c.mutable_vm_set()->set_name("web");
    *c.mutable_vm_set()->mutable_spec()->add_nics() = nic;
    if (!nic.network().empty()) c.mutable_vm_set()->add_fields(pb::VmSpec::kNicsFieldNumber);
    return f.run(c);
  }
};

TEST_F(given_identity, belongs_to_one_vm_until_that_vm_is_deleted) {
  const auto web = f.create(spec("web", mac, uuid)).vm();
  EXPECT_EQ(web.nics(0).mac(), mac);
  EXPECT_EQ(generated_mac_of(web.nics(0)), mac_of(*parse_ipv4(web.nics(0).address())));
  EXPECT_EQ(f.create(spec("db", mac, "")).message(),
            "VM 'web' has the MAC address 52:54:01:02:03:04");
  EXPECT_EQ(code_of(f.create(spec("db", "", uuid))), errc::already_exists);
  const auto plain = f.create(spec("plain", "", "")).vm();
  EXPECT_EQ(code_of(f.create(spec("db", plain.nics(0).mac(), ""))), errc::invalid_argument);
  EXPECT_EQ(code_of(f.create(spec("db", "\x01" + mac.substr(1), ""))), errc::invalid_argument);
  EXPECT_EQ(code_of(f.create(spec("db", "", "short"))), errc::invalid_argument);
  auto twice = spec("db", "\x52\x54xxxx", "");
  *twice.add_nics() = twice.nics(0);
  twice.mutable_nics(1)->set_network("bridge:br0");
  EXPECT_THAT(f.create(twice).message(), ::testing::HasSubstr("two NICs of the VM"));
  f.delete_now("web");
  ASSERT_EQ(f.vm("web").id(), 0U);
  EXPECT_EQ(code_of(f.create(spec("db", mac, uuid))), errc::ok);
}

TEST_F(given_identity, the_mac_is_kept_when_the_address_or_network_changes) {
  f.create(spec("web", mac, uuid));
  pb::NicSpec nic;
  nic.set_address("10.77.3.3");
  EXPECT_EQ(set(nic).vm().nics(0).mac(), mac);
  nic.clear_address();
  nic.set_network("bridge:br0");
  EXPECT_EQ(set(nic).vm().nics(0).mac(), mac);
  const auto link = generated_mac_of(f.vm("web").nics(0));
  nic.clear_network();
  nic.set_mac("\x52\x54xxxx");
  const auto changed = set(nic).vm().nics(0);
  EXPECT_EQ(changed.mac(), nic.mac());
  EXPECT_EQ(generated_mac_of(changed), link);
  EXPECT_EQ(code_of(f.create(spec("db", mac, ""))), errc::ok)
      << "the previous MAC address can be reused";
}

TEST_F(given_identity, is_restored_from_a_backup_unless_another_vm_has_it) {
  pb::Command c;
  c.mutable_vm_create()->mutable_restored();
  *c.mutable_vm_create()->mutable_spec() = spec("web", mac, uuid);
  const auto first = f.run(c).vm();
  EXPECT_EQ(first.nics(0).mac(), mac);
  EXPECT_EQ(first.spec().uuid(), uuid);
  c.mutable_vm_create()->mutable_spec()->set_name("beside");
  const auto beside = f.run(c).vm();
  ASSERT_EQ(beside.nics_size(), 1);
  EXPECT_NE(beside.nics(0).mac(), mac);
  EXPECT_EQ(beside.spec().uuid(), "");
}

}  // namespace
}  // namespace blixard::state
