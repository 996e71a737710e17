// Tests how QEMU's CPU models and machine types are detected, and which of them a VM is started
// with.
#include "runtime/vm/qemu/qemu_capabilities.hpp"

#include <gmock/gmock.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/vm/host/host.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::vm {
namespace {

using ::testing::ElementsAre;

TEST(qemu_capabilities, list_fully_supported_known_cpu_models_and_sorted_q35_versions) {
  const auto offer = parse_capabilities(
      "qemu: a warning\n"
      R"({"return": {}})"
      "\r\n"
      R"({"return": [{"name": "Nehalem-v1", "unavailable-features": []}, 7, {"name": 7},)"
      R"({"name": "Haswell-v4", "unavailable-features": ["pcid"]}, {"name": "Haswell-v2"},)"
      R"({"name": "max", "unavailable-features": []},)"
      R"({"name": "Westmere-v1", "unavailable-features": []}]})"
      "\r\n"
      R"({"return": [{"name": "pc-q35-9.2"}, {"name": "pc-q35-10.0"}, {"name": "pc-q35-4.0.1"},)"
      R"({"name": "pc-q35-noble"}, {"name": "pc-i440fx-9.2"}, {"name": "microvm"}]})");
  EXPECT_THAT(offer.cpus, ElementsAre("Westmere-v1", "Nehalem-v1"));
  EXPECT_THAT(offer.types, ElementsAre("pc-q35-10.0", "pc-q35-9.2"));
  EXPECT_EQ(vendor_in("processor\t: 0\nvendor_id\t: AuthenticAMD\ncpu family\t: 25\n"),
            "AuthenticAMD");
  EXPECT_THAT(notable_features_in("fpu\t: yes\nflags\t\t: fpu avx2 sha_ni\nvmx flags\t: vaes\n"),
              ElementsAre("avx2", "sha_ni"));
}

TEST(qemu_capabilities, of_a_real_qemu_include_a_cpu_model_and_a_machine_type) {
  if (detect_qemu().binary.empty()) GTEST_SKIP() << "there is no QEMU";
  const auto offer = query_capabilities(detect_qemu().binary, "tcg");
  EXPECT_THAT(offer.cpus, ::testing::Contains("Westmere-v1"));
  EXPECT_THAT(offer.types, ::testing::Contains("pc-q35-6.0"));
}

TEST(qemu_capabilities, under_kvm_omit_the_best_models_that_do_not_start_with_two_vcpus) {
  const auto qemu = std::filesystem::temp_directory_path() / ("qemu." + std::to_string(::getpid()));
  std::ofstream{qemu} << R"(#!/bin/sh
case "$*" in
  *"EPYC-v3,enforce -smp 2"*) echo "qemu: Host doesn't support requested features"; exit 1 ;;
  *EPYC-v2*) echo "qemu: cannot allocate memory"; exit 1 ;;
esac
printf '{"return": [{"name": "%s", "unavailable-features": []}]}\n' EPYC-v1 EPYC-v2 EPYC-v3
)";
  std::filesystem::permissions(qemu, std::filesystem::perms::owner_all);
  EXPECT_THAT(query_capabilities(qemu, "kvm").cpus, ElementsAre("EPYC-v2", "EPYC-v1"));
  std::filesystem::remove(qemu);
}

TEST(qemu_capabilities, give_an_emulated_guest_a_source_of_entropy) {
  pb::Vm vm;
  vm.mutable_machine()->set_cpu("Westmere-v1");
  vm.mutable_machine()->set_address_bits(40);
  qemu_request r;
  r.accelerator = "tcg";
  (void)choose_machine(vm, {{"Westmere-v1"}, {}, "Intel", 40}, r);
  EXPECT_EQ(r.cpu,
            "Westmere-v1,enforce,rdrand=on,vendor=AuthenticAMD,family=15,model=107,stepping=1,"
            "phys-bits=40");
}

TEST(qemu_capabilities, determine_the_machine_which_can_be_read_back_from_the_command_line) {
  const qemu_capabilities offer{{"Haswell-v4"}, {"pc-q35-7.2"}, "Intel", 46};
  const auto started = [&](const std::string& cpu, const std::string& type) {
    pb::Vm vm;
    vm.mutable_machine()->set_cpu(cpu);
    vm.mutable_machine()->set_address_bits(39);
    vm.mutable_machine()->set_type(type);
    qemu_request r;
    r.binary = "/qemu";
    r.accelerator = "kvm";
    r.name = "web";
    r.uuid = "00000000-0000-0000-0000-000000000001";
    r.memory_bytes = 64U << 20U;
    r.disk_image = "/disk";
    const auto bits = choose_machine(vm, offer, r);
    const auto has = machine_in(qemu_argv(r).value());
    EXPECT_EQ(has.address_bits(), has.cpu().empty() ? 0 : bits);
    return has.cpu() + " " + std::to_string(bits) + " " + has.type();
  };
  EXPECT_EQ(started("Haswell-v4", "pc-q35-7.2"), "Haswell-v4 39 pc-q35-7.2");
  EXPECT_EQ(started("", ""), " 46 ") << "as in earlier releases";
  EXPECT_EQ(started("EPYC-v1", "pc-q35-9.0"), "Haswell-v4 39 ")
      << "the host does not support the recorded machine";
}

TEST(qemu_capabilities, give_a_guest_the_recorded_cpu_flags_that_the_host_supports) {
  auto offer = parse_capabilities(
      R"({"return": {"model": {"props": {"ssbd": true, "md-clear": false, "vmx": true,)"
      R"( "spec-ctrl": true}}}})");
  EXPECT_THAT(offer.cpu_flags, ElementsAre("spec-ctrl", "ssbd"));
  offer.cpus = {"Haswell-v4"};
  pb::Vm vm;
  vm.mutable_machine()->set_cpu("Haswell-v4");
  for (const char* flag : {"ssbd", "md-clear"}) vm.mutable_machine()->add_cpu_flags(flag);
  qemu_request r;
  r.accelerator = "kvm";
  (void)choose_machine(vm, offer, r);
  EXPECT_THAT(machine_in({"-cpu", r.cpu}).cpu_flags(), ElementsAre("ssbd"));
}

}  // namespace
}  // namespace blixard::vm
