// Tests the options that configure QEMU's user-mode network for a VM.
#include "runtime/vm/host/user_network.hpp"

#include <gmock/gmock.h>

#include "messages/schema/cluster.pb.h"

namespace blixard::vm {
namespace {

TEST(user_network, gateway_and_name_server_never_take_the_address_of_the_guest) {
  const std::pair<const char*, const char*> table[] = {
      {"10.77.3.9", "10.77.0.0/16,host=10.77.0.1,dns=10.77.255.254"},
      {"10.77.0.1", "10.77.0.0/16,host=10.77.0.2,dns=10.77.255.254"},
      {"10.77.255.254", "10.77.0.0/16,host=10.77.0.1,dns=10.77.255.253"},
      {"10.77.0.0", "10.0.0.0/8,host=10.0.0.1,dns=10.255.255.254"},
      {"10.77.255.255", "10.0.0.0/8,host=10.0.0.1,dns=10.255.255.254"}};
  for (const auto& [address, subnet] : table)
    EXPECT_EQ(user_network_options(address, "web", true),
              std::string{"ipv6=off,hostname=web,net="} + subnet + ",dhcpstart=" + address);
}

TEST(user_network, without_nat_the_guest_is_isolated_and_its_name_cannot_inject_options) {
  EXPECT_EQ(user_network_options("", "a,restrict=off", false),
            "ipv6=off,restrict=on,hostname=a,,restrict=off");
  EXPECT_EQ(user_network_options("", std::string(33, 'a'), true), "ipv6=off");
}

TEST(user_network, published_ports_are_open_only_while_the_vm_is_healthy) {
  pb::Vm vm;
  vm.set_phase(pb::PHASE_RUNNING);
  auto& spec = *vm.mutable_spec();
  spec.add_ports()->set_host(2222);
  spec.mutable_ports(0)->set_guest(22);
  auto& published = *spec.add_publish();
  published.set_host(5353);
  published.set_guest(53);
  published.set_udp(true);
  spec.mutable_health()->set_kind(pb::HealthCheck::AGENT);
  vm.set_health(pb::HEALTH_WELL);
  EXPECT_THAT(wanted_forwards(vm),
              ::testing::ElementsAre("tcp:127.0.0.1:2222-:22", "udp:127.0.0.1:5353-:53"));
  vm.set_health(pb::HEALTH_UNWELL);
  EXPECT_THAT(wanted_forwards(vm), ::testing::ElementsAre("tcp:127.0.0.1:2222-:22"));
}

}  // namespace
}  // namespace blixard::vm
