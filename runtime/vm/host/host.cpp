#include "runtime/vm/host/host.hpp"

#include <fcntl.h>
#include <linux/kvm.h>
#include <poll.h>
#include <sched.h>
#include <spawn.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>
#include <utmpx.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <charconv>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <system_error>
#include <thread>

#include "messages/check.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/env_value.hpp"
#include "runtime/guard/process/cgroup.hpp"
#include "runtime/guard/process/confinement.hpp"
#include "runtime/vm/host/disks.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::vm {
namespace {

std::string variable(const char* name) {
  const char* value = ::getenv(name);  // NOLINT(concurrency-mt-unsafe): nothing here sets any
  return value == nullptr ? "" : value;
}

/// Returns why the kernel cannot create a KVM VM, or an empty string if it can.
std::string kernel_refuses_kvm() {
  const unique_fd kvm{::open("/dev/kvm", O_RDWR | O_CLOEXEC)};
  if (!kvm) return system_error("/dev/kvm").message;
  const unique_fd machine{::ioctl(kvm.get(), KVM_CREATE_VM, 0)};
  if (!machine) return system_error("KVM_CREATE_VM").message;
  return {};
}

/// Exit codes of a tiny BIOS that tests whether a vCPU runs at all, and whether it runs at native
/// speed. It exits QEMU through the debug exit port, which gives the code (value << 1) | 1.
///
/// On some nested hosts KVM interprets every instruction. A Linux boot would just time out there,
/// whereas this test takes a few milliseconds. One loop iteration costs 1 or 2 cycles natively and
/// over 1,000 when interpreted. The best of 16 runs counts, so that a busy host does not look slow.
constexpr int probe_exit_fast = 42 << 1 | 1;
constexpr int probe_exit_slow = 43 << 1 | 1;
std::string probe_firmware() {
  using namespace std::string_view_literals;
  constexpr auto code =
      "\xb3\x10"                  // mov bl, 16
      "\x0f\x31\x66\x89\xc6"      // again: rdtsc; mov esi, eax
      "\xb9\xd0\x07\x49\x75\xfd"  // mov cx, 2000; loop: dec cx; jnz loop
      "\x0f\x31\x66\x29\xf0"      // rdtsc; sub eax, esi
      "\x66\x3d\xe0\x93\x04\x00"  // cmp eax, 300000
      "\xb0\x2a\x72\x06"          // mov al, 42; jb end
      "\xfe\xcb\x75\xe2"          // dec bl; jnz again
      "\xb0\x2b"                  // mov al, 43
      "\xe6\xf4"sv;               // end: out 0xf4, al
  // A far jump into plain real mode, because old CPUs cannot run the post-reset state natively.
  constexpr auto jump = "\xea\x00\xff\x00\xf0"sv;  // jmp 0xf000:0xff00
  constexpr std::size_t size = 64 * 1024;
  std::string image(size, '\xf4');  // hlt
  image.replace(0xff00, code.size(), code);
  image.replace(size - 16, jump.size(), jump);  // the reset vector
  return image;
}

/// Returns why this QEMU cannot run the test BIOS under KVM at native speed, or an empty string.
std::string qemu_refuses_kvm(const std::string& binary) {
  std::string directory = (std::filesystem::temp_directory_path() / "blixard-kvm-XXXXXX").string();
  if (::mkdtemp(directory.data()) == nullptr) return system_error("mkdtemp").message;
  const std::string firmware = directory + "/probe.bin";
  std::string why;
  if (auto written = write_file(firmware, probe_firmware(), false); !written) {
    why = written.error().message;
  } else {
    const auto r =
        run_program({binary, "-M", "microvm", "-accel", "kvm", "-cpu", "host", "-m", "16",
                     "-nodefaults", "-no-user-config", "-display", "none", "-device",
                     "isa-debug-exit,iobase=0xf4,iosize=4", "-bios", firmware},
                    {.limit = std::chrono::seconds{3}});
    if (r.exit_code == probe_exit_slow)
      why = "KVM runs a test machine, but far slower than emulation";
    else if (r.exit_code != probe_exit_fast)
      why = "KVM does not work under QEMU: " +
            (r.output.empty() ? "a test machine does not run: " : std::string{}) + r.reason();
  }
  std::error_code ignored;
  std::filesystem::remove_all(directory, ignored);
  return why;
}

/// Returns an error text if the default guest's kernel does not start under KVM. Returns an empty
/// string if it starts, or if there is no default guest to test with.
std::string guest_refuses_kvm(const std::string& binary) {
  const auto guest = default_guest();
  if (!guest) return {};
  const auto r = run_program({binary,
                              "-M",
                              "microvm,acpi=on",
                              "-accel",
                              "kvm",
                              "-cpu",
                              "host",
                              "-m",
                              "128",
                              "-nodefaults",
                              "-no-user-config",
                              "-display",
                              "none",
                              "-no-reboot",
                              "-serial",
                              "stdio",
                              "-kernel",
                              guest->kernel,
                              "-initrd",
                              guest->initrd,
                              "-append",
                              "console=ttyS0 panic=1"},
                             {.limit = std::chrono::seconds{5}, .enough = "Linux version"});
  if (r.output.find("Linux version") != std::string::npos) return {};
  return "KVM runs a test machine, but cannot boot Linux";
}

std::string why_not_kvm(const std::string& binary) {
  // Another QEMU may be a wrapper that reaches KVM in its own way.
  std::string why = path_variable("BLIXARD_QEMU").empty() ? kernel_refuses_kvm() : "";
  if (why.empty()) why = qemu_refuses_kvm(binary);
  if (why.empty()) why = guest_refuses_kvm(binary);
  return why;
}

/// Returns the start of /proc/cpuinfo, which describes the first CPU.
std::string first_cpuinfo() {
  std::ifstream in{"/proc/cpuinfo"};
  std::string first(std::size_t{16} * 1024, '\0');
  in.read(first.data(), static_cast<std::streamsize>(first.size()));
  return first;
}

void use_accelerator(bool kvm, qemu_info& info) {
  info.accelerator = kvm ? "kvm" : "tcg";
  info.offer = query_capabilities(info.binary, info.accelerator);
  info.offer.address_bits = kvm ? host_address_bits() : emulated_address_bits;
  if (!kvm) return;
  const auto cpuinfo = first_cpuinfo();
  info.offer.vendor = vendor_in(cpuinfo);
  info.offer.host_features = notable_features_in(cpuinfo);
}

/// Set once, when a repeated test finds KVM. Callers may still refer to the first result.
std::atomic<const qemu_info*> with_kvm{nullptr};

qemu_info find_qemu() {
  qemu_info info;
  const std::string chosen = path_variable("BLIXARD_QEMU");
  const std::string binary = chosen.empty() ? find_program("qemu-system-x86_64") : chosen;
  if (binary.empty()) {
    info.why = "qemu-system-x86_64 is not installed (apt-get install qemu-system-x86)";
    return info;
  }
  if (::access(binary.c_str(), X_OK) != 0) {
    info.why = system_error("cannot run QEMU at " + binary).message;
    return info;
  }
  // The timeout is generous, because a host that has just booted is slow, and a node that fails to
  // detect QEMU runs no guests until it is restarted.
  constexpr std::chrono::seconds timeout{60};
  const auto version = run_program({binary, "--version"}, {.limit = timeout});
  constexpr std::string_view marker = "version ";
  const auto at = version.output.find(marker);
  if (version.exit_code != 0 || at == std::string::npos) {
    info.why = binary + " does not work: " + version.reason();
    return info;
  }
  const auto begin = at + marker.size();
  info.version = version.output.substr(begin, version.output.find_first_of(" (\n", begin) - begin);
  info.binary = std::filesystem::absolute(binary).string();
  info.swtpm = find_program("swtpm");
  info.why_unconfined = trim_and_unquote(variable("BLIXARD_CONFINE")) == "off"
                            ? "turned off with BLIXARD_CONFINE"
                            : why_host_cannot_confine();
  const std::string forced{trim_and_unquote(variable("BLIXARD_ACCEL"))};
  info.is_forced = forced == "kvm" || forced == "tcg";
  info.why = info.is_forced ? "BLIXARD_ACCEL=" + forced : why_not_kvm(info.binary);
  use_accelerator(info.is_forced ? forced == "kvm" : info.why.empty(), info);
  return info;
}

/// Returns the runlevel ('0' is halt, '6' is reboot), or 0 if utmp does not record one.
char runlevel() {
  char level = 0;
  ::setutxent();
  while (const auto* entry = ::getutxent())
    if (entry->ut_type == RUN_LVL) level = static_cast<char>(entry->ut_pid % 256);
  ::endutxent();
  return level;
}

}  // namespace

capacity host_capacity(const std::string& data_dir) {
  capacity c;
  cpu_set_t set;
  if (::sched_getaffinity(0, sizeof set, &set) == 0)
    c.vcpus = static_cast<std::uint32_t>(CPU_COUNT(&set));
  else
    c.vcpus = static_cast<std::uint32_t>(std::max(1L, ::sysconf(_SC_NPROCESSORS_ONLN)));
  c.memory_bytes = static_cast<std::uint64_t>(::sysconf(_SC_PHYS_PAGES)) *
                   static_cast<std::uint64_t>(::sysconf(_SC_PAGESIZE));
  const auto allowed = limits_of_own_cgroup();
  if (allowed.memory_bytes != 0) c.memory_bytes = std::min(c.memory_bytes, allowed.memory_bytes);
  if (allowed.vcpus != 0) c.vcpus = std::min(c.vcpus, allowed.vcpus);
  struct statvfs disk {};
  if (::statvfs(data_dir.c_str(), &disk) == 0)
    c.disk_bytes =
        disk_capacity(std::uint64_t{disk.f_bavail} * disk.f_frsize, charged_disk_bytes(data_dir));
  return c;
}

std::uint64_t held_memory_bytes(const std::string& root) {
  const auto value_in = [&](const char* file, std::string_view name, int column) {
    std::istringstream lines{read_file(root + file).value_or("")};
    std::uint64_t value = 0;
    for (std::string word; lines >> word;)
      for (int i = 0; word == name && i < column; ++i) lines >> value;
    return value;
  };
  return value_in("/proc/meminfo", "Hugetlb:", 1) * limits::KiB +
         value_in("/proc/spl/kstat/zfs/arcstats", "c_max", 2);
}

capacity offered(const capacity& host, const capacity& given, std::string_view preset) {
  struct factors {
    std::string_view name;
    std::uint32_t vcpus;
    std::uint32_t memory_percent;
    std::uint32_t disk_percent;
    std::uint32_t reserve_percent;
  };
  constexpr std::array presets{
      factors{"", 4, 100, 100, 10}, factors{"conservative", 1, 100, 100, 10},
      factors{"moderate", 2, 120, 110, 15}, factors{"aggressive", 4, 150, 130, 5}};
  const auto* f = std::ranges::find(presets, preset, &factors::name);
  CHECK(f != presets.end());
  const auto share = [f](std::uint64_t bytes, std::uint32_t percent) {
    constexpr std::uint64_t mib = 1U << 20U;
    return bytes / mib * (100 - f->reserve_percent) * percent / 10'000 * mib;
  };
  // Without a preset, the given amounts are offered unchanged. A preset scales them.
  const bool as_given = preset.empty();
  capacity out;
  out.vcpus = as_given && given.vcpus != 0 ? given.vcpus : host.vcpus * f->vcpus;
  out.memory_bytes = as_given && given.memory_bytes != 0
                         ? given.memory_bytes
                         : share(host.memory_bytes, f->memory_percent);
  out.disk_bytes = as_given ? host.disk_bytes : share(host.disk_bytes, f->disk_percent);
  return out;
}

bool host_shuts_down() {
  if (::access("/run/blixard-is-removed", F_OK) == 0) return true;  // set by apps/package/prerm
  const auto systemctl = find_program("systemctl");
  using clock = std::chrono::steady_clock;
  constexpr std::chrono::milliseconds pause{200};
  const auto until = clock::now() + shutdown_query_max;
  for (auto now = clock::now(); !systemctl.empty() && now < until; now = clock::now()) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(until - now);
    const auto state = run_program({systemctl, "is-system-running"}, {.limit = left}).last_line();
    if (state == "stopping") return true;
    // A state is one word, and an error a sentence. Without systemd, the state is `offline`.
    if (!state.empty() && state != "unknown" && state.find(' ') == std::string::npos) break;
    std::this_thread::sleep_for(pause);
  }
  const char level = runlevel();
  return level == '0' || level == '6';
}

std::string virtual_clock_source(const std::string& root) {
  std::istringstream clocks{
      read_file(root + "/sys/devices/system/clocksource/clocksource0/available_clocksource", 1024)
          .value_or("")};
  for (std::string one; clocks >> one;)
    for (const char* virtual_one : {"kvm-clock", "hyperv", "xen", "vmware"})
      if (one.starts_with(virtual_one)) return one;
  return {};
}

unsigned address_bits_in(std::string_view cpuinfo) {
  constexpr unsigned fewest = 36;
  constexpr std::string_view line = "address sizes";
  auto rest = cpuinfo.substr(std::min(cpuinfo.find(line), cpuinfo.size()));
  rest.remove_prefix(std::min(rest.find_first_of("0123456789"), rest.size()));
  unsigned bits = 0;
  std::from_chars(rest.data(), rest.data() + rest.size(), bits);
  return std::max(bits, fewest);
}

unsigned host_address_bits() {
  static const unsigned bits = address_bits_in(first_cpuinfo());
  return bits;
}

const qemu_info& detect_qemu() {
  static const qemu_info first = find_qemu();
  const auto* later = with_kvm.load();
  return later != nullptr ? *later : first;
}

bool find_kvm_again() {
  if (!why_not_kvm(detect_qemu().binary).empty()) return false;
  static const qemu_info info = [] {
    auto out = detect_qemu();
    out.why.clear();
    use_accelerator(true, out);
    return out;
  }();
  with_kvm = &info;
  return true;
}

std::string default_guest_dir() {
  if (auto dir = path_variable("BLIXARD_GUEST_DIR"); !dir.empty()) return dir;
  const auto cache = path_variable("XDG_CACHE_HOME");
  return (cache.empty() ? home_directory() + "/.cache" : cache) + "/blixard/guest";
}

tl::expected<guest_files, error> default_guest() {
  const std::string dir = default_guest_dir();
  guest_files files{dir + "/vmlinuz", dir + "/initrd.img"};
  for (const auto* path : {&files.kernel, &files.initrd})
    if (::access(path->c_str(), R_OK) != 0)
      return tl::unexpected(make_error(errc::not_found,
                                       "no default guest: " + *path + " is missing",
                                       "`blixard guest` builds it"));
  return files;
}

std::vector<backend_kind> available_backends() {
  std::vector<backend_kind> result;
  if (!detect_qemu().binary.empty()) result.push_back(backend_kind::qemu);
  result.push_back(backend_kind::process);
  return result;
}

}  // namespace blixard::vm
