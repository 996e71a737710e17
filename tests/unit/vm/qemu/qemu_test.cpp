// Tests how a qemu_request is turned into QEMU's command line, and which requests are rejected.
#include "runtime/vm/qemu/qemu.hpp"
#include "runtime/guard/shared/passed_files.hpp"

#include <gmock/gmock.h>

#include <algorithm>
#include <functional>

#include "messages/limits.hpp"
#include "runtime/base/os/system.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

using test::temp_dir;

qemu_request request() {
  qemu_request r;
  r.binary = "/usr/bin/qemu-system-x86_64";
  r.accelerator = "tcg";
  r.name = "web";
  r.uuid = "00000000-0000-4000-8000-000000000001";
  r.vcpus = 2;
  r.memory_bytes = 256 * limits::MiB;
  r.kernel = "/k/vmlinuz";
  r.initrd = "/k/initrd.img";
  return r;
}

/// Returns the value that follows the option `name`, or an empty string.
std::string option(const std::vector<std::string>& argv, const std::string& name) {
  const auto at = std::find(argv.begin(), argv.end(), name);
  return at == argv.end() || at + 1 == argv.end() ? "" : *(at + 1);
}
bool has(const std::vector<std::string>& argv, const std::string& word) {
  return std::find(argv.begin(), argv.end(), word) != argv.end();
}

TEST(qemu_argv, builds_the_complete_command_line_for_the_default_guest) {
  const auto argv = qemu_argv(request());
  ASSERT_TRUE(argv);
  const std::vector<std::string> expected{
      "/usr/bin/qemu-system-x86_64",
      "-name",
      "guest=web",
      "-uuid",
      "00000000-0000-4000-8000-000000000001",
      "-machine",
      "q35",
      "-accel",
      "tcg",
      "-cpu",
      "max",
      "-smp",
      "2",
      "-m",
      "size=256M",
      "-nodefaults",
      "-no-user-config",
      "-display",
      "none",
      "-chardev",
      "stdio,id=console,signal=off",
      "-serial",
      "chardev:console",
      "-chardev",
      "socket,id=qmp,server=on,wait=off,fd=48",
      "-mon",
      "chardev=qmp,mode=control",
      "-chardev",
      "socket,id=guard,fd=3",
      "-mon",
      "chardev=guard,mode=control",
      "-sandbox",
      "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny",
      "-kernel",
      "/k/vmlinuz",
      "-initrd",
      "/k/initrd.img",
      "-append",
      "console=ttyS0 panic=1 no_timer_check",
      "-no-reboot",
      "-chardev",
      "socket,id=agent,server=on,wait=off,fd=49",
      "-device",
      "virtio-serial-pci",
      "-device",
      "virtserialport,chardev=agent,name=org.qemu.guest_agent.0",
      "-device",
      "virtio-balloon-pci,id=balloon",
      "-device",
      "pvpanic",
      "-global",
      "ICH9-LPC.disable_s3=1"};
  EXPECT_EQ(*argv, expected);
}

TEST(qemu_argv, a_guest_that_was_booted_with_s3_keeps_it_when_its_memory_is_resumed) {
  const auto resumes_without_s3 = [](const std::string& shape) {
    auto r = request();
    EXPECT_TRUE(apply_shape(r, decode_shape(shape).value()));
    return has(qemu_argv(r).value(), "ICH9-LPC.disable_s3=1");
  };
  auto shape = encode(shape_of(request()));
  EXPECT_TRUE(resumes_without_s3(shape));
  const std::string key = R"("offers_s3":false,)";  // earlier releases do not write it
  EXPECT_FALSE(resumes_without_s3(shape.erase(shape.find(key), key.size())));
}

TEST(qemu_argv, a_guest_sees_the_same_nic_with_and_without_vhost_net) {
  auto r = request();
  r.links = {{"02:00:00:00:00:01", 0}};
  const auto older = shape_of(r);
  r.vhost_compatible = true;
  const std::string nic = "virtio-net-pci,queue_reset=off,netdev=net0,mac=02:00:00:00:00:01";
  EXPECT_TRUE(has(qemu_argv(r).value(), nic));
  r.uses_vhost = true;
  EXPECT_TRUE(has(qemu_argv(r).value(), nic));
  EXPECT_EQ(option(qemu_argv(r).value(), "-netdev"), "tap,id=net0,fd=100,vhost=on,vhostfd=101");
  EXPECT_TRUE(decode_shape(encode(shape_of(r))).value().vhost_compatible);
  ASSERT_TRUE(apply_shape(r, decode_shape(encode(older)).value()));
  EXPECT_FALSE(r.vhost_compatible) << "a guest that an earlier release booted keeps its NIC";
}

TEST(qemu_argv, a_microvm_without_a_free_slot_starts_without_the_balloon) {
  auto r = request();
  r.accelerator = "kvm";
  r.links.resize(8, {"52:54:00:00:00:01", 0});
  r.disks.resize(14);
  const auto has_balloon = [&r] {
    return std::ranges::count(qemu_argv(r).value(), "virtio-balloon-device,id=balloon") == 1;
  };
  EXPECT_TRUE(has_balloon());
  r.disks.emplace_back();
  EXPECT_FALSE(has_balloon());
}

TEST(qemu_argv, kvm_with_a_kernel_uses_microvm_and_booting_from_disk_does_not) {
  auto r = request();
  r.accelerator = "kvm";
  EXPECT_EQ(option(*qemu_argv(r), "-machine"), "microvm,acpi=on");
  EXPECT_EQ(option(*qemu_argv(r), "-cpu"), "host");
  r.kernel.clear();
  r.disk_image = "/d.img";
  const auto argv = qemu_argv(r);
  EXPECT_EQ(option(*argv, "-machine"), "q35");
  EXPECT_FALSE(has(*argv, "-kernel"));
  EXPECT_FALSE(has(*argv, "-no-reboot")) << "an installed system may reboot";
  EXPECT_EQ(option(*argv, "-device"), "virtio-blk-pci,drive=disk0,id=disk-disk0");
}

TEST(qemu_argv, user_input_cannot_inject_options) {
  auto r = request();
  r.append = "root=/dev/vda -monitor stdio,server";
  r.disk_image = "/d/a,readonly=off,b.img";
  r.disk_format = "qcow2";
  const auto argv = qemu_argv(r);
  ASSERT_TRUE(argv);
  EXPECT_EQ(option(*argv, "-append"),
            "console=ttyS0 panic=1 no_timer_check root=/dev/vda -monitor stdio,server");
  EXPECT_EQ(option(*argv, "-blockdev"),
            "driver=file,node-name=disk0-file,filename=/d/a,,readonly=off,,b.img,discard=unmap");
  EXPECT_FALSE(has(*argv, "-monitor"));
  r.append = "console=hvc0";
  EXPECT_EQ(option(*qemu_argv(r), "-append"), "panic=1 no_timer_check console=hvc0");
}

TEST(qemu_argv, blocks_that_the_guest_discards_are_freed_where_possible) {
  auto r = request();
  r.disks.push_back({"/d/disks/1/data", {}});
  const auto has_argument = [&](const std::string& text) {
    return std::ranges::any_of(
        *qemu_argv(r), [&text](const auto& word) { return word.find(text) != std::string::npos; });
  };
  const auto file = "filename=" + fdset_path("/d/disks/1/data");
  EXPECT_TRUE(has_argument(file + ",discard=unmap"));
  EXPECT_FALSE(has_argument("discard=off"));
  r.copied = true;
  EXPECT_FALSE(has_argument("/d/disks/1/data")) << "only the relay opens the file";
  EXPECT_TRUE(has_argument("file=scratch-relay,discard=unmap"));
  const auto of_earlier_release = decode_shape(encode(shape_of(r))).value();
  r.offers_trim = true;
  EXPECT_FALSE(has_argument("discard=off"));
  EXPECT_TRUE(decode_shape(encode(shape_of(r))).value().offers_trim);
  ASSERT_TRUE(apply_shape(r, of_earlier_release));
  EXPECT_TRUE(has_argument("drive=scratch,id=disk-scratch,discard=off"))
      << "a guest gets TRIM at its next boot";
}

TEST(qemu_argv, the_io_thread_serves_the_disks_and_is_not_part_of_the_machine) {
  auto r = request();
  r.disks.push_back({.path = "/d/disks/1/data", .is_direct = true});
  const auto without = encode(shape_of(r));
  EXPECT_THAT(*qemu_argv(r), testing::Each(testing::Not(testing::HasSubstr("iothread"))));
  r.uses_io_thread = true;
  EXPECT_THAT(*qemu_argv(r), testing::Contains("iothread,id=disks"));
  EXPECT_THAT(*qemu_argv(r), testing::Contains(testing::EndsWith("disk-scratch,iothread=disks")));
  EXPECT_THAT(*qemu_argv(r), testing::Contains(testing::HasSubstr("cache.direct=on")));
  EXPECT_EQ(encode(shape_of(r)), without);
}

TEST(qemu_argv, ports_are_forwarded_from_loopback_only_and_without_ports_there_is_no_network) {
  auto r = request();
  EXPECT_FALSE(has(*qemu_argv(r), "-netdev"));
  r.ports = {{8080, 80}, {2222, 22}};
  EXPECT_EQ(
      option(*qemu_argv(r), "-netdev"),
      "user,id=net0,restrict=on,hostfwd=tcp:127.0.0.1:8080-:80,hostfwd=tcp:127.0.0.1:2222-:22");
}

TEST(qemu_argv, memory_is_rounded_up_to_whole_mebibytes) {
  auto r = request();
  r.memory_bytes = 64 * limits::MiB + 1;
  EXPECT_EQ(option(*qemu_argv(r), "-m"), "size=65M");
}

TEST(qemu_argv, rejects_invalid_requests) {
  struct row {
    const char* why;
    std::function<void(qemu_request&)> change;
  };
  const std::vector<row> rows{
      {"control characters", [](auto& r) { r.append = "a\nb"; }},
      {"control characters",
       [](auto& r) {
         r.name = std::string{"a\0b", 3};
       }},
      {"control characters", [](auto& r) { r.kernel = "/k\x7f"; }},
      {"neither a kernel nor a disk", [](auto& r) { r.kernel.clear(); }},
      {"accelerator", [](auto& r) { r.accelerator = "xen"; }},
      {"disk format", [](auto& r) { r.disk_format = "vmdk"; }},
      {"vcpus", [](auto& r) { r.vcpus = 0; }},
      {"vcpus", [](auto& r) { r.vcpus = 256; }},
      {"16M", [](auto& r) { r.memory_bytes = limits::MiB; }},
      {"port",
       [](auto& r) {
         r.ports = {{0, 80}};
       }},
      {"port",
       [](auto& r) {
         r.ports = {{80, 0}};
       }},
      {"port",
       [](auto& r) {
         r.ports = {{80, 1}, {80, 2}};
       }},
  };
  for (const auto& r : rows) {
    auto changed = request();
    r.change(changed);
    const auto argv = qemu_argv(changed);
    ASSERT_FALSE(argv) << r.why;
    EXPECT_EQ(argv.error().code, errc::invalid_argument);
    EXPECT_NE(argv.error().message.find(r.why), std::string::npos) << argv.error().message;
  }
}

TEST(qemu_argv, hot_pluggable_memory_is_limited_by_the_address_bits) {
  // Verified with QEMU 7.2: `-cpu max,phys-bits=36` starts with 12 GiB, but not with 16 GiB.
  EXPECT_EQ(memory_within(36), 12 * limits::GiB);
  EXPECT_EQ(memory_within(39), 460 * limits::GiB);
  EXPECT_EQ(memory_within(40), 960 * limits::GiB);
  EXPECT_EQ(memory_within(32), 0U);
  EXPECT_GT(memory_within(46), 30'000 * limits::GiB);
}

TEST(qemu_files, errors_name_the_missing_or_irregular_file) {
  const temp_dir dir;
  ASSERT_TRUE(write_file(dir / "k", "kernel", false));
  auto r = request();
  r.kernel = dir / "k";
  r.initrd.clear();
  EXPECT_TRUE(check_qemu_files(r));
  r.initrd = dir / "none";
  EXPECT_EQ(check_qemu_files(r).error().message,
            "initrd " + dir.path() + "/none: No such file or directory");
  EXPECT_EQ(check_qemu_files(r).error().code, errc::not_found);
  r.initrd.clear();
  r.disk_image = dir.path();
  EXPECT_EQ(check_qemu_files(r).error().message,
            "disk image " + dir.path() + " is not a regular file");
}

}  // namespace
}  // namespace blixard::vm
