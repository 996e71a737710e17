// Tests which interface names an import keeps, and what its report says about them.
#include <gmock/gmock.h>

#include <string>

#include "runtime/cli/commands/imports/import_plan.hpp"
#include "tests/unit/imports/samples.hpp"

namespace blixard::cli {
namespace {

/// Returns the last NIC's name in the spec, and its row of the report.
std::string imported_name(std::string_view descriptor, const std::string& flags = {}) {
  const auto plan =
      plan_import(parse_command(*split_words("vm import a --network default " + flags)).value(),
                  {.vm = imports::describe(descriptor).value()})
          .value();
  auto out = plan.spec.nics().rbegin()->name();
  for (const auto& row : plan.report.rows())
    if (row.what() == "name of NIC " + std::to_string(plan.spec.nics_size()))
      out += "|" + pb::ImportReport::Row::Fate_Name(row.fate()) + "|" + row.becomes();
  return out;
}

TEST(imported_names, of_disks_give_each_its_own_serial_number) {
  const auto names = [](const std::string& vm, const std::string& data_disks) {
    imports::source from{
        .vm = imports::describe("ostype: l26\nname: " + vm + "\nscsi0: a\n" + data_disks).value()};
    from.disks.resize(from.vm.disks.size());
    const auto plan = plan_import(parse_command(*split_words("vm import a")).value(), from).value();
    std::string out;
    for (const auto& disk : plan.disks.disks()) out += disk.name() + " ";
    return out;
  };
  EXPECT_EQ(names("fourteen-chars", "scsi1: b\nscsi2: c"),
            " fourteen-chars-disk2 fourteen-chars-disk3 ");
  EXPECT_EQ(names("fifteen-letters", "scsi1: b\nscsi2: c"),
            " disk2-fifteen-letters disk3-fifteen-letters ");
  EXPECT_EQ(names("fifteen-letters", "scsi1: b"), " fifteen-letters-disk2 ");
}

TEST(imported_names, follow_the_slot_in_the_source) {
  const auto vmx = std::string{imports::samples::vmx} + "ethernet0.pciSlotNumber = ";
  EXPECT_EQ(imported_name(vmx + "\"33\""), "ens33|TAKEN|ens33");
  EXPECT_EQ(imported_name(vmx + "\"1184\""), "ens161|TAKEN|ens161");
  EXPECT_EQ(imported_name(imports::samples::proxmox), "ens18|TAKEN|ens18");
  EXPECT_EQ(imported_name("ostype: l26\nnet2: virtio"), "ens20|TAKEN|ens20");
  EXPECT_EQ(imported_name(imports::samples::virtualbox), "enp0s8|TAKEN|enp0s8");
  std::string ovf{imports::samples::ovf};
  ovf.insert(ovf.find("<rasd:Address>"),
             R"(<vmw:Config vmw:key="slotInfo.pciSlotNumber" vmw:value="160"/>)");
  EXPECT_EQ(imported_name(ovf, "--os other"), "ens160|TAKEN|ens160");
  EXPECT_EQ(imported_name(ovf), "") << "Windows has no such names";
}

TEST(imported_names, are_assumed_or_given_where_the_source_has_no_slot) {
  using ::testing::MatchesRegex;
  EXPECT_THAT(imported_name(imports::samples::ovf, "--os other"),
              MatchesRegex("ens192.TRANSLATED.ens192 is assumed.*ens160.*--nic-name"));
  EXPECT_EQ(imported_name(imports::samples::ovf, "--os other --nic-name ens160"),
            "ens160|TRANSLATED|ens160");
  EXPECT_THAT(imported_name(imports::samples::vmx),
              MatchesRegex(".TRANSLATED.enp0s2: .*--nic-name"));
}

TEST(imported_names, are_assumed_to_follow_a_given_one) {
  std::string ovf{imports::samples::ovf};
  ovf.insert(
      ovf.find("<Item>"),
      "<Item><ResourceType>10</ResourceType><ResourceSubType>VmxNet3</ResourceSubType></Item>");
  EXPECT_THAT(imported_name(ovf, "--os other --network lab"), testing::StartsWith("ens224|"));
  EXPECT_EQ(imported_name(ovf, "--os other --network lab --nic-name ens160"),
            "ens192|TRANSLATED|ens192 is assumed; if the guest has another, add --nic-name");
}

TEST(imported_names, that_cannot_be_kept_are_reported_with_the_new_name_and_a_step) {
  const auto q35 = "machine: q35\n" + std::string{imports::samples::proxmox};
  const std::string step = ": before the export, match the NIC by MAC address in the guest";
  EXPECT_EQ(imported_name(q35), "|LOST|enp0s2" + step);
  EXPECT_EQ(imported_name(q35, "--hostname www"), "|LOST|eth0" + step);
}

}  // namespace
}  // namespace blixard::cli
