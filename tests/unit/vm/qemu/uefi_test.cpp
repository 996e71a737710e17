// Tests the UEFI variable store, how a VM start updates the firmware disk, and how OVMF's console
// output is parsed.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <random>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/firmware.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/guard/process/uefi_watch.hpp"
#include "runtime/vm/qemu/firmware_disk.hpp"
#include "runtime/vm/qemu/ovmf.hpp"
#include "runtime/vm/qemu/qemu.hpp"
#include "runtime/vm/qemu/secure_boot_keys.hpp"
#include "runtime/vm/qemu/uefi_variables.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;

constexpr const char* global = "8be4df61-93ca-11d2-aa0d-00e098032b8c";

uefi_variable variable(std::u16string name, std::string value) {
  return {uefi_guid(global), std::move(name), 7, {}, std::move(value)};
}

uefi_variables with(std::initializer_list<uefi_variable> all) {
  uefi_variables out;
  for (const auto& one : all) out.set(one);
  return out;
}

TEST(uefi_variables, an_empty_store_equals_ovmfs_template_and_a_store_with_keys_is_parsed) {
  const auto keys = find_ovmf().keys;
  if (keys.empty()) GTEST_SKIP() << "ovmf is not installed";
  EXPECT_TRUE(uefi_variables{}.bytes().value() ==
              read_file(keys.substr(0, keys.rfind('/')) + "/OVMF_VARS_4M.fd").value());
  const auto read = uefi_variables::read(read_file(keys).value()).value();
  EXPECT_TRUE(read.has_keys());
  EXPECT_THAT(read.certificates(key_list::db),
              Contains(HasSubstr("Microsoft Corporation UEFI CA 2011")));
  EXPECT_TRUE(uefi_variables::read(read.bytes().value())->all() == read.all());
}

TEST(uefi_variables, a_variable_being_replaced_keeps_its_old_value_until_the_new_one_is_complete) {
  constexpr std::size_t first = 100;
  constexpr std::size_t second = first + 68;
  constexpr std::size_t state = 2;
  constexpr std::size_t name = 60;
  auto flash = with({variable(u"a", "old."), variable(u"b", "new.")}).bytes().value();
  flash[second + name] = 'a';
  const auto values = [&](char old_state, char new_state) {
    flash[first + state] = old_state;
    flash[second + state] = new_state;
    const auto read = uefi_variables::read(flash).value();
    std::string out;
    for (const auto& v : read.all()) out += v.value;
    return out;
  };
  EXPECT_EQ(values('\x3e', '\x7f'), "old.");
  EXPECT_EQ(values('\x3e', '\x3f'), "new.");
  EXPECT_EQ(values('\x3c', '\x3f'), "new.");
  EXPECT_EQ(values('\x3c', '\x3d'), "");
}

TEST(uefi_variables, a_new_boot_entry_comes_first_in_the_boot_order) {
  auto v = with({variable(u"Boot0000", "x"), variable(u"BootOrder", std::string(2, '\0'))});
  v.add_boot_entry({1, 2048, 4096, "abcd"}, "/a", "\xc3\xa4");
  EXPECT_EQ(hex_encode(v.find(uefi_guid(global), u"BootOrder")->value), "01000000");
  EXPECT_EQ(hex_encode(v.find(uefi_guid(global), u"Boot0001")->value),
            "010000003800e4000000"                              // active flag, path length, title
            "04012a000100000000080000000000000010000000000000"  // the partition
            "616263640000000000000000000000000101"
            "04040a005c0061000000"  // the file
            "7fff0400");
}

TEST(uefi_variables, a_store_damaged_by_the_guest_is_rejected_or_read_within_bounds) {
  auto v = with({variable(u"PK", "key")});
  v.trust(key_list::db, "one");
  v.trust(key_list::db, "one");
  v.trust(key_list::db, "two");
  EXPECT_THAT(v.certificates(key_list::db), ElementsAre("one", "two"));
  auto flash = v.bytes().value();
  EXPECT_FALSE(uefi_variables::read(flash.substr(0, 131072)));
  std::mt19937 random{1};
  int refused = 0;
  for (int i = 0; i < 3000; ++i) {
    char& damaged = flash[random() % 400];
    const char was = std::exchange(damaged, static_cast<char>(random()));
    if (const auto read = uefi_variables::read(flash))
      EXPECT_LE(read->certificates(key_list::db).size(), 3U);
    else
      ++refused;
    damaged = was;
  }
  EXPECT_GT(refused, 0);
  v.set(variable(u"large", std::string(uefi_store_bytes, 'x')));
  EXPECT_EQ(v.bytes().error().code, errc::too_large);
}

TEST(keys_of_2023, match_the_fingerprints_in_the_manual) {
  std::vector<std::string> found;
  for (const auto& key : keys_of_2023()) {
    sha256 sum;
    sum.add(key.certificate);
    found.push_back((key.list == key_list::kek ? "KEK " : "db ") + hex_encode(sum.end()));
  }
  EXPECT_THAT(found,
              ElementsAre("KEK 3cd3f0309edae228767a976dd40d9f4affc4fbd5218f2e8cc3c9dd97e8ac6f9d",
                          "db 076f1fea90ac29155ebf77c17682f75f1fdd1be196da302dc8461e350a9ae330",
                          "db f6124e34125bee3fe6d79a574eaa7b91c0e7bd9d929c1a321178efd611dad901",
                          "db e5be3e64c6e66a281457ecdece0d6d0787577aad2a3a0144262c10c14ba8d8f1"));
}

// ---------------------------------------------------------------- the firmware disk

struct firmware_disk : ::testing::Test {
  static constexpr std::size_t tpm_at = 1024 * 1024;
  const test::temp_dir dir;

  void SetUp() override {
    auto keys = with({variable(u"PK", "host's"), variable(u"Lang", "eng")});
    keys.trust(key_list::db, "of 2011");
    ASSERT_TRUE(write_file(dir / "keys", keys.bytes().value(), false));
    std::string disk(firmware_disk_bytes, '\0');
    disk.replace(tpm_at, 3, "tpm");
    ASSERT_TRUE(write_file(dir / "disk", disk, false));
  }
  void TearDown() override { EXPECT_EQ(bytes().substr(tpm_at, 3), "tpm"); }

  std::string bytes() const { return read_file(dir / "disk").value(); }
  void put(std::size_t at, const std::string& what) const {
    ASSERT_TRUE(write_file(dir / "disk", bytes().replace(at, what.size(), what), false));
  }
  void guest_writes(const uefi_variable& one) const {
    auto v = uefi_variables::read(bytes()).value();
    v.set(one);
    put(0, v.bytes().value());
  }
  uefi_variables start(const firmware_settings& wanted) const {
    const auto done = update_firmware_disk(dir / "disk", wanted, dir / "keys");
    EXPECT_TRUE(done) << done.error().message;
    return uefi_variables::read(bytes()).value();
  }
  static bool has_entry(const uefi_variables& v) {
    return v.find(uefi_guid(global), u"Boot0007") != nullptr;
  }
};

TEST_F(firmware_disk, toggling_secure_boot_adds_or_removes_keys_and_keeps_other_variables) {
  EXPECT_TRUE(start({}).all().empty());
  guest_writes(variable(u"Boot0007", "debian"));
  const auto secure = start({.secure = true});
  EXPECT_TRUE(secure.has_keys() && has_entry(secure));
  EXPECT_EQ(secure.certificates(key_list::db).size(), 4U);
  EXPECT_EQ(secure.certificates(key_list::kek).size(), 1U);
  EXPECT_TRUE(start({}).all() == with({variable(u"Boot0007", "debian")}).all());
}

TEST_F(firmware_disk, an_imported_vm_gets_new_keys_only_on_request_and_only_once) {
  put(0, with({variable(u"PK", "its own")}).bytes().value());
  EXPECT_TRUE(start({.secure = true}).certificates(key_list::db).empty());
  const auto renewed = start({.secure = true, .keys_index = 9});
  EXPECT_EQ(renewed.certificates(key_list::db).size(), 3U);
  EXPECT_EQ(renewed.find(uefi_guid(global), u"PK")->value, "its own");
  put(0, uefi_variables{}.bytes().value());  // The owner has removed the keys in the firmware menu.
  const auto before = bytes();
  start({.secure = true, .keys_index = 9});
  start({.secure = true});  // as a clone would start
  EXPECT_TRUE(bytes() == before);
}

TEST_F(firmware_disk, a_damaged_disk_stays_unchanged_until_it_is_reset) {
  start({});
  put(40, "oops");
  const auto before = bytes();
  const auto refused = update_firmware_disk(dir / "disk", {.secure = true}, dir / "keys");
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().message,
            "its UEFI variables cannot be changed: these are not the variables of a 4 MiB OVMF");
  EXPECT_TRUE(bytes() == before);
  EXPECT_TRUE(start({.secure = true, .variables_index = 5}).has_keys());
  guest_writes(variable(u"Boot0007", "debian"));
  EXPECT_TRUE(has_entry(start({.secure = true, .variables_index = 5})));
  EXPECT_FALSE(has_entry(start({.secure = true, .variables_index = 6})));
}

TEST_F(firmware_disk, secure_boot_never_starts_without_keys) {
  ASSERT_TRUE(write_file(dir / "keys", uefi_variables{}.bytes().value(), false));
  const auto refused = update_firmware_disk(dir / "disk", {.secure = true}, dir / "keys");
  ASSERT_FALSE(refused);
  EXPECT_THAT(refused.error().message, HasSubstr("has no keys for secure boot"));
}

TEST_F(firmware_disk, recovers_from_a_power_cut_during_a_change) {
  start({});
  guest_writes(variable(u"Boot0007", "debian"));
  const auto wanted = start({.secure = true});
  put(uefi_flash_bytes, "blixard-uefi 1");  // the marker for a write in progress
  put(0, std::string(4096, 'x'));
  EXPECT_TRUE(start({.secure = true}).all() == wanted.all());
}

// ---------------------------------------------------------------- QEMU and OVMF

TEST(a_machine_with_uefi, is_not_a_microvm_and_its_firmware_disk_uses_no_device_or_port) {
  qemu_request r;
  r.accelerator = "kvm";
  r.memory_bytes = 256 << 20;
  r.kernel = "/vmlinuz";
  r.uefi_code = "/OVMF.fd";
  r.disks = {{"/own", "", ""}, {"/data", "data", "d"}};
  const auto devices = [&] {
    auto argv = qemu_argv(r).value();
    std::erase_if(argv, [](const auto& word) {
      return !word.starts_with("virtio-") && !word.starts_with("pcie-root-port");
    });
    return argv;
  };
  const auto without = devices();
  r.disks.insert(r.disks.begin() + 1, {"/variables", std::string{firmware_disk_name}, "f"});
  EXPECT_EQ(devices(), without);
  EXPECT_FALSE(is_microvm(r));
  EXPECT_THAT(qemu_argv(r).value(), Not(Contains("smm=on")));
  r.secure_boot = true;
  EXPECT_THAT(qemu_argv(r).value(), Contains("driver=cfi.pflash01,property=secure,value=on"));
}

TEST(uefi_watch, detects_boot_problems_however_ovmfs_output_is_split) {
  const std::string disk = "Boot0001 \"UEFI Misc Device\" from PciRoot(0x0)/Pci(0x1,0x0)";
  const std::string shell = "Boot0002 \"EFI Internal Shell\" from Fv(7CB8BDC9)/FvFile(7C04A583)";
  const auto failed = [](const std::string& what, const char* why) {
    return "\x1b[2J\x1b[01;01HBdsDxe: failed to load " + what + ": " + why + "\r\n";
  };
  const std::string nothing = "BdsDxe: No bootable option or device was found.\r\n";
  const auto starts = [](const std::string& what) { return "BdsDxe: starting " + what + "\r\n"; };
  const std::pair<std::string, boot_problem> rows[] = {
      {failed(disk, "Not Found"), boot_problem::none},
      {failed(disk, "Not Found") + starts(shell), boot_problem::no_loader},
      {failed(disk, "Not Found") + "\r\n>>Start PXE over IPv4.\r\n", boot_problem::no_loader},
      {failed(shell, "Access Denied") + nothing, boot_problem::no_loader},
      {failed(disk, "Access Denied") + nothing, boot_problem::loader_refused},
      {failed(disk, "Security Violation"), boot_problem::loader_refused},
      {failed(disk, "Access Denied") + starts(disk), boot_problem::none},
      {std::string(5000, 'x') + "\n" + nothing, boot_problem::no_loader},
      {"$ grep 'BdsDxe: No bootable option' log\n", boot_problem::none},
  };
  for (const auto& [printed, problem] : rows) {
    EXPECT_EQ(uefi_watch{}.handle(printed), problem) << printed;
    uefi_watch watch;
    for (const char c : printed) watch.handle({&c, 1});
    EXPECT_EQ(watch.handle({}), problem) << printed;
  }
}

}  // namespace
}  // namespace blixard::vm
