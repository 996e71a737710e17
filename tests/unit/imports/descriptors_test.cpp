// Tests parsing of VM descriptors (OVF, VMX, Proxmox, libvirt) in various encodings and with
// various line endings.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <iconv.h>

#include <algorithm>
#include <string>
#include <vector>

#include "messages/uuid.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/imports/description.hpp"
#include "tests/unit/imports/samples.hpp"

namespace blixard::imports {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

constexpr std::uint64_t mebibyte = 1 << 20;

std::string replaced(std::string_view text, std::string_view what, std::string_view by) {
  std::string out{text};
  for (auto at = out.find(what); at != std::string::npos; at = out.find(what, at + by.size()))
    out.replace(at, what.size(), by);
  return out;
}

std::string encoded(std::string text, const char* as) {
  std::string out(4 * text.size(), '\0');
  auto* from = text.data();
  auto* to = out.data();
  auto left = text.size();
  auto out_left = out.size();
  auto* const converter = ::iconv_open(as, "UTF-8");
  EXPECT_EQ(::iconv(converter, &from, &left, &to, &out_left), 0U);
  ::iconv_close(converter);
  return out.substr(0, out.size() - out_left);
}

std::vector<std::string> lost(const description& d) {
  std::vector<std::string> out;
  for (const auto& r : d.remarks)
    if (r.is_lost) out.push_back(r.what + ": " + r.was);
  return out;
}

std::string all_of(const description& d) {
  auto out = d.name + d.notes + d.uuid + std::to_string(d.vcpus) + std::to_string(d.memory_bytes);
  for (const auto& disk : d.disks)
    for (const auto& name : disk.file.names) out += name + std::to_string(disk.iops);
  for (const auto& card : d.cards) out += card.mac + card.network;
  for (const auto& r : d.remarks) out += r.what + r.was;
  for (const auto& p : d.problems) out += p.message;
  return out;
}

TEST(descriptors, options_of_disks_and_nics_are_reported) {
  EXPECT_THAT(lost(*describe("scsi0: local:a,size=1G,ssd=1,serial=DATA01\n"
                             "net0: virtio=BC:24:11:00:00:01,bridge=br0,trunks=10;20,mtu=9000\n")),
              ElementsAre("option of NIC 1: trunks=10;20", "option of NIC 1: mtu=9000",
                          "option of scsi0: serial=DATA01"));
  const std::string domain = R"(<domain><devices>
    <disk><source file='a'/><target dev='vda'/><serial>DATA01</serial></disk>
    <interface><vlan><tag id='10'/><tag id='20'/></vlan></interface></devices></domain>)";
  EXPECT_THAT(lost(*describe(domain)),
              ElementsAre("serial of vda: DATA01", "vlan of NIC 1: tag.id=10 tag.id=20"));
  const auto large =
      describe(replaced(domain, "</disk>", "<blockio logical_block_size='4096'/></disk>"));
  EXPECT_THAT(large->problems.at(0).message, HasSubstr("4,096-byte sectors"));
  EXPECT_FALSE(large->problems.at(0).is_acceptable);
}

TEST(descriptors, one_vm_of_several_is_selected_and_the_files_of_the_others_are_reported) {
  const std::string system = R"(<VirtualSystem id="NAME"><VirtualHardwareSection><Item>
    <HostResource>ovf:/file/NAME</HostResource><ResourceType>17</ResourceType>
    </Item></VirtualHardwareSection></VirtualSystem>)";
  const auto ovf = R"(<Envelope><References><File id="web" href="web.vmdk"/>
    <File id="db" href="db.vmdk"/></References><VirtualSystemCollection>)" +
                   replaced(system, "NAME", "web") + replaced(system, "NAME", "db") +
                   "</VirtualSystemCollection></Envelope>";
  for (const auto* name : {"", "mail"})
    EXPECT_EQ(describe(ovf, name).error().message, "describes 2 VMs: web, db");
  const auto db = describe(ovf, "db").value();
  EXPECT_EQ(db.disks.at(0).file.names.at(0), "db.vmdk");
  EXPECT_THAT(lost(db), ElementsAre("file: web.vmdk"));
  const auto problem_with = [&](const std::string& more) {
    return describe(replaced(ovf, "</Item>", more + "</Item>"), "db")->problems.at(0);
  };
  EXPECT_THAT(problem_with("<Config key='virtualDiskFormat' value='native_4k'/>").message,
              HasSubstr("4,096"));
  EXPECT_THAT(problem_with("<ResourceSubType>vmware.nvdimm.device</ResourceSubType>").hint,
              HasSubstr("NVDIMM"));
}

TEST(descriptors, a_vmware_ovf_is_read_in_its_default_configuration) {
  const auto d = describe(samples::ovf).value();
  EXPECT_EQ(d.name, "Büro € 1");
  EXPECT_EQ(d.vcpus, 4U);
  EXPECT_EQ(d.memory_bytes, 8192 * mebibyte);
  EXPECT_EQ(d.firmware_type, firmware::secure);
  EXPECT_TRUE(d.is_windows && d.has_tpm);
  EXPECT_EQ(uuid_text(d.uuid), "02014d56-0403-0605-0708-090a0b0c0d0e")
      << "in the byte order that the guest saw";
  ASSERT_EQ(d.disks.size(), 2U);
  EXPECT_EQ(d.disks[0].file.names.front(), "Büro-disk1.vmdk");
  EXPECT_EQ(d.disks[0].bytes, 40 * 1024 * mebibyte);
  EXPECT_THAT(d.disks[1].file.names, IsEmpty());
  EXPECT_EQ(hex_encode(d.cards.at(0).mac), "005056aa0102");
  EXPECT_THAT(lost(d), ElementsAre("Sound: "));
  EXPECT_TRUE(d.problems.empty());
}

TEST(descriptors, a_virtualbox_ovf_has_its_identity_in_a_vendor_section) {
  const auto d = describe(samples::virtualbox).value();
  EXPECT_EQ(d.name, "box");
  EXPECT_EQ(d.memory_bytes, 1024 * mebibyte);
  EXPECT_EQ(d.firmware_type, firmware::uefi);
  EXPECT_EQ(uuid_text(d.uuid), "11111111-2222-3333-4444-555555555555");
  ASSERT_EQ(d.cards.size(), 1U);
  EXPECT_EQ(hex_encode(d.cards[0].mac), "080027abcdef");
  EXPECT_EQ(d.disks.size(), 1U);
}

TEST(descriptors, a_vmx_yields_only_devices_marked_present) {
  const auto d = describe(samples::vmx).value();
  EXPECT_EQ(d.notes, "say \"hello\"\ntwice");
  EXPECT_EQ(d.vcpus, 1U);
  EXPECT_EQ(d.firmware_type, firmware::bios);
  EXPECT_EQ(uuid_text(d.uuid), "564d0102-0304-0506-0708-090a0b0c0d0e")
      << "no byte swap before hardware version 13";
  ASSERT_EQ(d.disks.size(), 2U);
  EXPECT_THAT(d.disks[0].file.names, ElementsAre("system.vmdk"));
  EXPECT_THAT(d.disks[1].file.names, ElementsAre("C:\\VMs\\Büro.vmdk"));
  EXPECT_EQ(hex_encode(d.cards.at(0).mac), "000c290c0d0e");
  EXPECT_THAT(lost(d),
              ElementsAre("CD drive: debian.iso", "other settings: config* scsi0:3.filename"));
}

TEST(descriptors, proxmox_is_read_up_to_its_snapshots) {
  const auto d = describe(samples::proxmox).value();
  EXPECT_EQ(d.notes, "Büro: mail");
  EXPECT_EQ(d.vcpus, 6U);
  EXPECT_EQ(d.memory_bytes, 4096 * mebibyte);
  EXPECT_EQ(d.firmware_type, firmware::secure);
  EXPECT_EQ(d.variables.names.at(0), "local-lvm/vm-104-disk-0");
  EXPECT_EQ(d.tpm_state.names.at(0), "local-lvm/vm-104-disk-3");
  ASSERT_EQ(d.disks.size(), 2U);
  EXPECT_EQ(d.disks[0].slot, "virtio1");
  EXPECT_EQ(d.disks[0].bandwidth, 3 * mebibyte / 2);
  EXPECT_EQ(d.disks[1].iops, 150U);
  ASSERT_EQ(d.cards.size(), 2U);
  EXPECT_EQ(d.cards[0].network, "vmbr0, VLAN 20");
  EXPECT_EQ(hex_encode(d.cards[0].mac + d.cards[1].mac), "bc2411010203bc2411010204");
  EXPECT_THAT(lost(d),
              ElementsAre("snapshots: [before]", "cipassword: ", "host device: hostpci0 0000:01:00",
                          "CD drive: local:iso/debian.iso"));
  EXPECT_THAT(all_of(d), Not(HasSubstr("secret")));
  EXPECT_TRUE(d.problems.at(0).is_acceptable);
}

TEST(descriptors, libvirt_uses_current_values_and_does_not_guess_disk_formats) {
  const auto d = describe(samples::libvirt).value();
  EXPECT_EQ(d.vcpus, 2U);
  EXPECT_EQ(d.memory_bytes, 2048 * mebibyte);
  EXPECT_EQ(d.firmware_type, firmware::uefi) << "its NVRAM template has no Secure Boot keys";
  ASSERT_EQ(d.disks.size(), 2U);
  EXPECT_EQ(d.disks[0].slot, "vdb");
  EXPECT_EQ(d.disks[0].iops, 500U);
  EXPECT_EQ(d.disks[1].file.format, by_suffix);
  EXPECT_THAT(d.tpm_state.names.at(0), HasSubstr("555555555555/tpm2/tpm2-00.permall"));
  EXPECT_FALSE(d.has_watchdog);
  EXPECT_THAT(lost(d), ElementsAre("cputune: "));
}

TEST(descriptors, libvirt_names_a_nic_after_its_address) {
  const auto name = [](const std::string& machine, const std::string& address) {
    return describe("<domain><os><type machine='" + machine +
                    "'/></os><devices><controller model='pcie-root-port' "
                    "index='10'/><interface><address " +
                    address + "/></interface></devices></domain>")
        .value()
        .cards.at(0)
        .name;
  };
  EXPECT_EQ(name("pc-i440fx-7.2", "bus='0x00' slot='0x12'"), "ens18");
  EXPECT_EQ(name("pc-q35-7.2", "bus='0x00' slot='0x03'"), "enp0s3");
  EXPECT_EQ(name("pc-q35-7.2", "bus='0x0a' slot='0x00'"), "enp10s0");
  EXPECT_EQ(name("pc-q35-7.2", "bus='0x02' slot='0x01'"), "") << "behind a bridge";
  EXPECT_EQ(name("pc-q35-7.2", ""), "");
}

TEST(descriptors, parse_the_same_for_any_byte_order_mark_and_line_ending) {
  for (const auto sample : {samples::ovf, samples::vmx, samples::proxmox, samples::libvirt}) {
    const auto expected = all_of(describe(sample).value());
    const auto windows = replaced(sample, "\n", " \r\n");
    for (const auto& saved :
         {windows, replaced(sample, "\n", "\r"), "\xef\xbb\xbf" + windows,
          "\n\n" + windows + "\x1a", std::string{sample.substr(0, sample.size() - 1)},
          encoded("\ufeff" + windows, "UTF-16LE"), encoded("\ufeff" + windows, "UTF-16BE")}) {
      const auto got = describe(saved);
      ASSERT_TRUE(got) << got.error().message << ": " << saved;
      EXPECT_EQ(all_of(*got), expected) << saved;
    }
  }
}

TEST(descriptors, are_read_in_the_encoding_that_they_declare) {
  for (const auto& [encoding, name] : {std::pair{"GBK", "系统"},
                                       {"GBK", "服务器"},
                                       {"Big5", "許功蓋"},
                                       {"Shift_JIS", "表示"},
                                       {"EUC-KR", "서버"},
                                       {"windows-1251", "Сервер"},
                                       {"windows-1252", "Café € 1"},
                                       {"ISO-8859-2", "Łódź"}}) {
    const auto vmx = replaced(replaced(samples::vmx, "Büro € 1", name), "Büro", name);
    const auto ovf = replaced(replaced(samples::ovf, "Büro € 1", name), "UTF-8", encoding);
    for (const auto& text : {replaced(vmx, "UTF-8", encoding), ovf}) {
      EXPECT_EQ(describe(encoded(text, encoding)).value().name, name) << encoding;
      EXPECT_EQ(describe("\ufeff" + text).value().name, name) << "a mark overrides " << encoding;
    }
  }
  for (const char* encoding : {"UTF-16LE", "UTF-16BE"}) {
    const auto ovf = replaced(samples::ovf, "UTF-8", encoding);
    EXPECT_EQ(describe(encoded(ovf, encoding)).value().name, "Büro € 1") << encoding;
  }
  const auto vmx = [](const std::string& encoding, const std::string& name) {
    return ".encoding = \"" + encoding + "\"\nconfig.version = 8\ndisplayName = " + name;
  };
  EXPECT_EQ(describe(vmx("windows-1252", "ü")).value().name, "Ã¼") << "although it is valid UTF-8";
  EXPECT_EQ(describe(vmx("x-other", "ascii")).value().name, "ascii");
}

TEST(descriptors, are_recognised_but_refused_if_they_are_not_in_their_encoding) {
  const std::string vmx{samples::vmx};
  const std::pair<std::string, std::string> cases[] = {
      {encoded(vmx, "WINDOWS-1252"), "is not UTF-8"},
      {encoded(std::string{samples::libvirt}, "WINDOWS-1252"), "is not UTF-8"},
      {encoded(std::string{samples::proxmox}, "UTF-16LE"), "is not UTF-8"},
      {encoded(std::string{samples::proxmox}, "UTF-16BE"), "is not UTF-8"},
      {vmx + "# \xf4\x90\x80\x80", "is not UTF-8"},
      {replaced(vmx, "UTF-8", "x-other"), "states the encoding 'x-other', which is not supported"},
      {replaced(vmx, "UTF-8", "GBK") + "\xff",
       "states the encoding 'gbk', but cannot be read in it"}};
  for (const auto& [bytes, message] : cases) {
    EXPECT_TRUE(is_descriptor(bytes)) << bytes;
    const auto got = describe(bytes);
    ASSERT_FALSE(got) << bytes;
    EXPECT_EQ(got.error().message, message);
  }
}

std::string ovf_with(const std::string& items, const std::string& sections = {}) {
  return "<Envelope><References><File id='a' href='a'/><File id='b' href='b'/></References>"
         "<VirtualSystem><VirtualHardwareSection>"
         "<Item><InstanceID>1</InstanceID><ResourceType>6</ResourceType></Item>"
         "<Item><InstanceID>2</InstanceID><ResourceType>5</ResourceType></Item>" +
         items + "</VirtualHardwareSection>" + sections + "</VirtualSystem></Envelope>";
}
std::string ovf_disk(const std::string& file, int controller, int unit) {
  return "<Item><InstanceID>" + file + "</InstanceID><ResourceType>17</ResourceType><Parent>" +
         std::to_string(controller) + "</Parent><AddressOnParent>" + std::to_string(unit) +
         "</AddressOnParent><HostResource>ovf:/file/" + file + "</HostResource></Item>";
}
std::string vmx_with(const std::string& lines) { return "config.version = \"8\"\n" + lines; }
std::string vmx_disk(const std::string& file, const std::string& slot) {
  return slot + ".present = \"TRUE\"\n" + slot + ".fileName = \"" + file + "\"\n";
}
std::string domain_with(const std::string& devices, const std::string& others = {}) {
  return "<domain>" + others + "<devices>" + devices + "</devices></domain>";
}
std::string libvirt_disk(const std::string& file, const std::string& target) {
  return "<disk><source file='" + file + "'/><target dev='" + target + "'/></disk>";
}

TEST(descriptors, whatever_a_reader_does_not_know_is_reported) {
  const auto disk = [](const std::string& rest) {
    return domain_with("<disk " + rest + "<target dev='vda'/></disk>");
  };
  const auto box = [](const std::string& part) {
    return ovf_with("", "<Machine><Hardware>" + part + "</Hardware></Machine>");
  };
  for (const auto& [text, row] : std::vector<std::pair<std::string, std::string>>{
           {domain_with("<serial type='dev'><source path='/dev/ttyS0'/></serial>"),
            "serial: dev /dev/ttyS0"},
           {domain_with("<input type='evdev'/>"), "input: evdev"},
           {domain_with("<channel><target name='com.app'/></channel>"), "channel: com.app"},
           {domain_with("", "<os><acpi><table>slic.bin</table></acpi></os>"),
            "acpi: table=slic.bin"},
           {domain_with("", "<features><novel/></features>"), "novel of the machine: "},
           {domain_with("", "<on_crash>restart</on_crash>"), "on_crash: restart"},
           {disk("device='lun'>"), "device of vda: lun"},
           {disk("><driver type='raw' cache='unsafe'/>"), "driver of vda: cache=unsafe"},
           {disk("><iotune><read_iops_sec_max>5</read_iops_sec_max></iotune>"),
            "iotune of vda: read_iops_sec_max=5"},
           {disk("><novel password='hidden'/>"), "novel of vda: password"},
           {box("<SharedFolders><SharedFolder name='a'/></SharedFolders>"),
            "SharedFolders: SharedFolder.name=a"},
           {box("<UART><Port enabled='false' path='a'/><Port path='b'/></UART>"),
            "UART: Port.path=b"},
           {box("<USB><DeviceFilters><DeviceFilter name='a'/></DeviceFilters></USB>"),
            "USB: DeviceFilters.DeviceFilter.name=a"},
           {box("<RTC localOrUTC='local'/>"), "RTC: localOrUTC=local"},
           {box(""), "clock: local time"},
           {ovf_with("<Item><Caption>RAM</Caption><Reservation>64</Reservation></Item>"),
            "Reservation of RAM: 64"},
           {"smbios1: serial=LIC", "option of smbios1: serial=LIC"},
           {"ide0: a\nstartup: order=2,up=120", "option of startup: up=120"},
           {"ide0: a\nacpi: 0", "acpi: 0"},
           {"ide0: a\nefidisk0: x:b,efitype=4m", "efidisk0: x:b"},
           {"ide0: a\n[PENDING]\nmemory: 64\n[old]\ncores: 2", "pending changes: memory"}}) {
    const auto d = describe(text).value();
    std::vector<std::string> rows(d.remarks.size());
    std::ranges::transform(d.remarks, rows.begin(),
                           [](const remark& r) { return r.what + ": " + r.was; });
    EXPECT_THAT(rows, testing::Contains(row)) << text;
  }
  EXPECT_THAT(lost(*describe("ide0: a\nnuma: 0\nwatchdog: action=reset")), IsEmpty());
  EXPECT_THAT(
      lost(*describe(domain_with(
          "<serial type='pty'/><input type='mouse'/><controller type='usb'/>",
          "<features><acpi/></features><clock offset='utc'/><on_crash>destroy</on_crash>"))),
      IsEmpty());
}

TEST(descriptors, large_sectors_in_qemu_options_are_refused) {
  for (const auto& text : std::vector<std::string>{
           "ide0: a\nargs: -global scsi-hd.logical_block_size=4096",
           domain_with(
               libvirt_disk("a", "vda"),
               "<override><property name='logical_block_size' value='4096'/></override>")}) {
    EXPECT_THAT(describe(text)->problems.at(0).message, HasSubstr("4,096-byte sectors"));
    EXPECT_TRUE(describe(replaced(text, "4096", "512"))->problems.empty());
  }
}

TEST(descriptors, macos_is_recognised_by_its_system_management_controller) {
  for (const auto& text : std::vector<std::string>{
           "ide0: a\nostype: other\nargs: -device isa-applesmc,osk=\"KEY\"",
           domain_with(libvirt_disk("a", "vda"),
                       "<qemu:commandline><qemu:arg value='-device'/>"
                       "<qemu:arg value='isa-applesmc,osk=KEY'/></qemu:commandline>")}) {
    const auto problems = describe(text)->problems;
    ASSERT_EQ(problems.size(), 1U) << text;
    EXPECT_THAT(problems[0].message, HasSubstr("the guest is macOS"));
  }
}

TEST(descriptors, the_boot_disk_comes_first) {
  const auto in_order = ovf_disk("a", 1, 0) + ovf_disk("b", 1, 1);
  for (const auto& [text, is_assumed] : std::vector<std::pair<std::string, bool>>{
           {ovf_with(in_order,
                     "<BootOrderSection type='cdrom'/><BootOrderSection instanceId='b'/>"),
            false},
           {ovf_with(in_order + "<ExtraConfig key='bios.hddOrder' value='scsi0:1'/>"), false},
           {ovf_with(ovf_disk("a", 1, 10) + ovf_disk("b", 1, 2)), false},
           {ovf_with(ovf_disk("a", 2, 1) + ovf_disk("b", 1, 0)), true},
           {vmx_with(vmx_disk("a", "sata0:1") + vmx_disk("b", "scsi0:0")), true},
           {vmx_with(vmx_disk("a", "scsi0:1") + vmx_disk("b", "nvme0:0")), true},
           {vmx_with(vmx_disk("a", "ide0:0") + vmx_disk("b", "sata0:1") +
                     "bios.hddOrder = \"ide1:0, sata0:1\""),
            false},
           {"sata0: x:a\nscsi0: x:b", true},
           {"ide0: x:a\nvirtio1: x:b\nboot: cdn\nbootdisk: virtio1", false},
           {domain_with(libvirt_disk("a", "vdaa") + libvirt_disk("b", "vdb")), false},
           {domain_with(libvirt_disk("b", "vda") + libvirt_disk("a", "hda")), false}}) {
    const auto d = describe(text).value();
    ASSERT_EQ(d.disks.size(), 2U) << text;
    EXPECT_THAT(d.disks[0].file.names.at(0), testing::EndsWith("b")) << text;
    EXPECT_EQ(all_of(d).find("boot ordernot specified") != std::string::npos, is_assumed) << text;
  }
}

TEST(descriptors, network_boot_and_non_persistent_disks_are_reported_as_lost) {
  const auto lost_in = [](const std::string& text) { return lost(describe(text).value()); };
  const auto vmx = vmx_with(vmx_disk("a", "scsi0:0"));
  const auto disk = libvirt_disk("a", "vda");
  for (const auto& text : std::vector<std::string>{
           vmx + "bios.bootOrder = \"ethernet0,hdd\"", "scsi0: x:a\nboot: order=net0;scsi0",
           "scsi0: x:a\nboot: ncd", domain_with(disk, "<os><boot dev='network'/></os>"),
           domain_with(disk + "<interface><boot order='1'/></interface>"),
           ovf_with(ovf_disk("a", 1, 0), "<BootOrderSection type='net'/>"),
           ovf_with(ovf_disk("a", 1, 0),
                    "<Machine><Order position='1' device='Network'/></Machine>")})
    EXPECT_THAT(lost_in(text), testing::Contains("network boot: tried first")) << text;
  EXPECT_THAT(lost_in("scsi0: x:a\nboot: cdn"), ElementsAre());
  for (const auto& text : std::vector<std::string>{
           vmx + "scsi0:0.mode = \"independent-nonpersistent\"", "scsi0: x:a,snapshot=1",
           domain_with(replaced(disk, "</disk>", "<transient/></disk>"))})
    EXPECT_THAT(lost_in(text), testing::Contains(testing::StartsWith("non-persistent: "))) << text;
}

TEST(descriptors, a_disk_is_identified_by_its_pool_and_needs_its_controller) {
  const auto pooled = domain_with("<disk><source pool='fast' volume='a'/></disk>");
  EXPECT_THAT(describe(pooled).value().disks.at(0).file.names, ElementsAre("fast/a"));
  const auto vmx = describe(vmx_with("scsi0.present = \"FALSE\"\n" + vmx_disk("old", "scsi0:0") +
                                     vmx_disk("a", "sata0:0")))
                       .value();
  ASSERT_EQ(vmx.disks.size(), 1U);
  EXPECT_THAT(vmx.disks[0].file.names, ElementsAre("a"));
  EXPECT_THAT(lost(vmx), testing::Contains("scsi0:0: old"));
}

TEST(descriptors, a_disconnected_nic_is_recognised) {
  const auto is_connected = [](const std::string& text) {
    return describe(text).value().cards.at(0).is_connected;
  };
  for (const auto sample :
       {samples::ovf, samples::virtualbox, samples::vmx, samples::proxmox, samples::libvirt})
    EXPECT_TRUE(is_connected(std::string{sample})) << sample;
  for (const auto& text :
       {replaced(samples::ovf, "<rasd:Address>",
                 "<AutomaticAllocation>false</AutomaticAllocation><rasd:Address>"),
        replaced(samples::virtualbox, "enabled=", "cable='false' enabled="),
        std::string{samples::vmx} + "ethernet0.startConnected = \"FALSE\"",
        replaced(samples::proxmox, "tag=20", "link_down=1"),
        replaced(samples::libvirt, "</interface>", "<link state='down'/></interface>")})
    EXPECT_FALSE(is_connected(text)) << text;
}

TEST(descriptors, the_guest_is_identified_by_any_of_its_names) {
  const auto guest_of = [](const std::string& text) -> std::string {
    const auto d = describe(text).value();
    if (!d.problems.empty()) return d.problems.size() == 1 ? d.problems[0].message : "several";
    return d.is_windows ? "windows" : d.is_os_known ? "known" : "unknown";
  };
  const auto vmx = [&](const std::string& os) {
    return guest_of(vmx_with(vmx_disk("a", "ide0:0") + "guestOS = \"" + os + "\""));
  };
  const auto ovf = [&](const std::string& id, const std::string& content) {
    return guest_of(ovf_with(ovf_disk("a", 1, 0), "<OperatingSystemSection id='" + id + "'>" +
                                                      content + "</OperatingSystemSection>"));
  };
  for (const auto* os : {"longhorn-64", "nt4", "whistler", "winNetStandard"})
    EXPECT_EQ(vmx(os), "windows") << os;
  EXPECT_EQ(vmx("other26xlinux"), "known");
  EXPECT_EQ(vmx("other-64"), "unknown");
  EXPECT_THAT(vmx("arm-windows11-64"), HasSubstr("architecture is ARM"));
  EXPECT_THAT(vmx("darwin19-64"), HasSubstr("macOS"));
  EXPECT_EQ(ovf("103", ""), "windows");
  EXPECT_EQ(ovf("102", ""), "unknown");
  EXPECT_EQ(ovf("36", "<Description>Wind River Linux, Armor edition</Description>"), "known");
  EXPECT_THAT(ovf("94", "<Description>Ubuntu_arm64</Description><OSType>Ubuntu_arm64</OSType>"),
              HasSubstr("architecture is ARM"));
  const auto disk = libvirt_disk("a", "vda");
  EXPECT_EQ(guest_of(domain_with(disk)), "unknown");
  EXPECT_EQ(guest_of(domain_with(disk,
                                 "<features><hyperv/></features><metadata><os "
                                 "id='http://libosinfo.org/unknown'/></metadata>")),
            "windows");
  EXPECT_THAT(guest_of(domain_with(disk + "<emulator>/bin/qemu-system-aarch64</emulator>")),
              HasSubstr("aarch64"));
  EXPECT_EQ(guest_of("ostype: w2k8\nide0: x:a"), "windows");
}

TEST(descriptors, older_versions_of_the_formats_are_read) {
  const auto ovf = describe(R"(<ovf:Envelope ovf:version="0.9">
    <References><File ovf:href="a.vmdk" ovf:id="f"/></References>
    <Section xsi:type="ovf:DiskSection_Type"><Disk ovf:capacity="512" ovf:diskId="d" ovf:fileRef="f"/></Section>
    <Content ovf:id="old" xsi:type="ovf:VirtualSystem_Type">
     <Section ovf:id="69" xsi:type="ovf:OperatingSystemSection_Type"/>
     <Section xsi:type="ovf:VirtualHardwareSection_Type">
      <Item><AllocationUnits>MegaBytes</AllocationUnits><ResourceType>4</ResourceType>
       <VirtualQuantity>256</VirtualQuantity></Item>
      <Item><InstanceId>7</InstanceId><ResourceType>17</ResourceType><HostResource>/disk/d</HostResource></Item>
     </Section></Content></ovf:Envelope>)")
                       .value();
  EXPECT_EQ(ovf.name, "old");
  EXPECT_EQ(ovf.memory_bytes, 256 * mebibyte);
  EXPECT_TRUE(ovf.is_windows);
  EXPECT_EQ(ovf.disks.at(0).file.names.at(0), "a.vmdk");
  const auto vmx =
      describe("config.version = 6\nscsi0:0.present = yes\nscsi0:0.name = a.dsk").value();
  EXPECT_THAT(vmx.disks.at(0).file.names, ElementsAre("a.dsk"));
  const auto proxmox =
      describe("ide0: volume=x:a\nsmp: 2\nvlan1: e1000=BC:24:11:01:02:03,virtio=BC:24:11:01:02:04")
          .value();
  EXPECT_EQ(proxmox.disks.at(0).file.names.at(0), "x/a");
  EXPECT_EQ(proxmox.vcpus, 2U);
  EXPECT_EQ(proxmox.cards.at(1).network, "vmbr1");
  const auto libvirt =
      describe(domain_with(
                   libvirt_disk("a", "hda"),
                   "<os><type arch='i386'>hvm</type><loader>/usr/share/ovmf/OVMF.fd</loader></os>"))
          .value();
  EXPECT_EQ(libvirt.firmware_type, firmware::uefi);
  EXPECT_TRUE(libvirt.problems.empty());
}

TEST(descriptors, unusable_descriptors_are_rejected_with_a_reason) {
  const auto why = [](const std::string& text) {
    const auto d = describe(text);
    return !d ? d.error().message : d->problems.empty() ? "" : d->problems.front().message;
  };
  const std::string domain{samples::libvirt};
  EXPECT_THAT(why("<!DOCTYPE d [<!ENTITY e SYSTEM 'file:other'>]>" + domain), HasSubstr("DOCTYPE"));
  EXPECT_THAT(why(replaced(domain, "</os>", "</so>")), HasSubstr("syntax error in line 5"));
  EXPECT_THAT(why(replaced(domain, "2097152", "2G")), HasSubstr("memory is '2G'"));
  EXPECT_THAT(why(replaced(domain, "2097152", "9007199254740993")),
              HasSubstr("not a valid number"));
  EXPECT_THAT(why(replaced(domain, "02:03'", "02'")), HasSubstr("not a MAC address"));
  EXPECT_THAT(why(replaced(samples::ovf, "2^20", "2^99")), HasSubstr("unknown unit"));
  EXPECT_THAT(why(replaced(samples::ovf, "</Envelope>", "<VirtualSystem/></Envelope>")),
              HasSubstr("2 VMs"));
  EXPECT_THAT(why("encryption.keySafe = \"x\""), HasSubstr("encrypted"));
  EXPECT_THAT(why("ostype: debian\nrootfs: local:1"), HasSubstr("container"));
  EXPECT_THAT(why("ostype: l26\narch: aarch64"), HasSubstr("the VM's architecture is aarch64"));
  EXPECT_THAT(why("Not Found"), HasSubstr("does not describe a VM"));
  EXPECT_THAT(why(domain + std::string(descriptor_max_bytes, ' ')), HasSubstr("too large"));
}

TEST(descriptors, limit_the_number_of_nics_disks_and_remarks) {
  std::string text = "ostype: l26\n";
  for (int i = 0; i < 200; ++i)
    text += "net" + std::to_string(i) + ": e1000\nusb" + std::to_string(i) + ": 1\n";
  const auto d = describe(text).value();
  EXPECT_EQ(d.cards.size(), cards_max);
  EXPECT_EQ(d.remarks.size(), remarks_max);
  ASSERT_EQ(d.problems.size(), remarks_max);
  EXPECT_FALSE(d.problems.back().is_acceptable) << "a VM without a disk cannot be imported";
  for (std::size_t i = 0; i <= disks_max; ++i) text += "scsi" + std::to_string(i) + ": a:b\n";
  EXPECT_THAT(describe(text).error().message, HasSubstr("16 disks"));
}

}  // namespace
}  // namespace blixard::imports
