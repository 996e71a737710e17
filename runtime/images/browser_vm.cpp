// See browser_vm.hpp.
#include "runtime/images/browser_vm.hpp"

#include <poll.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <string_view>
#include <utility>

#include "messages/limits.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/disks/io/nbd.hpp"
#include "runtime/guard/process/child.hpp"
#include "runtime/images/ntfs_plugin/embedded.hpp"
#include "runtime/vm/host/host.hpp"

namespace blixard::images {
namespace {

constexpr std::uint64_t browser_memory_mib = 512;
/// How the file `recipe` begins if the guest speaks this node's protocol (scripts/guest).
constexpr std::string_view browser_protocol = "protocol-2 ";
constexpr int pump_wait_ms = 20;
constexpr std::size_t console_tail_bytes = 300;
constexpr std::chrono::minutes client_silence_max{1};
/// A slow target may need that long for the pieces of one answer.
constexpr std::chrono::minutes guest_silence_max{30};

std::string browser_file(const char* name) { return vm::default_guest_dir() + "/browse/" + name; }

std::uint64_t available_memory_mib() {
  constexpr std::string_view key = "MemAvailable:";
  const auto text = read_file("/proc/meminfo").value_or("");
  const auto at = text.find(key);
  return at == std::string::npos ? UINT64_MAX
                                 : std::strtoull(&text[at + key.size()], nullptr, 10) / limits::KiB;
}

/// The descriptors of the disks come first, and then those of the ports.
std::vector<std::string> browser_argv(const std::vector<browser_vm::disk>& disks,
                                      std::size_t ports) {
  const auto& qemu = vm::detect_qemu();
  std::string append = "console=ttyS0 quiet panic=-1 no_timer_check plugin_bytes=" +
                       std::to_string(ntfs_plugin::library().size()) + " --";
  for (const auto& disk : disks) append += " " + disk.name;
  // clang-format off
  std::vector<std::string> out{
      qemu.binary, "-name", "guest=backup-files", "-machine", "q35", "-accel", qemu.accelerator,
      "-m", std::to_string(browser_memory_mib), "-nodefaults", "-no-user-config", "-no-reboot",
      "-display", "none", "-serial", "stdio", "-device", "virtio-serial-pci",
      "-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny",
      "-kernel", browser_file("vmlinuz"), "-initrd", browser_file("initrd.img"), "-append", append};
  // clang-format on
  for (std::size_t i = 0; i < disks.size() + ports; ++i) {
    const auto fd = std::to_string(vm::first_passed_fd + i);
    if (i < disks.size())
      out.insert(out.end(),
                 {"-blockdev",
                  "driver=nbd,read-only=on,server.type=fd,server.str=" + fd + ",node-name=d" + fd,
                  "-device", "virtio-blk-pci,drive=d" + fd});
    else
      out.insert(out.end(), {"-chardev", "socket,id=p" + fd + ",fd=" + fd, "-device",
                             "virtserialport,chardev=p" + fd});
  }
  return out;
}

}  // namespace

checked browser_vm::check_host() {
  const auto unable = [](const std::string& why, const char* hint) {
    return tl::unexpected(
        make_error(errc::invalid_state, "this node cannot browse backups: " + why, hint));
  };
  if (const auto& qemu = vm::detect_qemu(); qemu.binary.empty())
    return unable(qemu.why, "connect to another node");
  if (const auto recipe = read_file(browser_file("recipe"));
      !recipe || !recipe->starts_with(browser_protocol))
    return unable(
        browser_file("initrd.img") + (recipe ? " is from another release" : " is missing"),
        "`blixard guest` builds it; with the package, restart blixard-guest.service");
  if (available_memory_mib() < 2 * browser_memory_mib)
    return unable("it has less than 1G of free memory", "connect to another node");
  return {};
}

checked browser_vm::start(const std::vector<disk>& disks, std::vector<std::string> secrets) {
  const std::scoped_lock lock{mutex_};
  std::vector<unique_fd> far_ends;
  for (std::size_t i = 0; i <= port_count; ++i) {
    auto pair = disks::make_nbd_pair();
    if (!pair) return tl::unexpected(pair.error());
    (i < port_count ? ports_.at(i).socket : console_) = std::move(pair->first);
    far_ends.push_back(std::move(pair->second));
  }
  ports_[0].unsent = ntfs_plugin::library();
  vm::child_files files;
  files.input = files.output = files.errors = far_ends.back().get();
  for (const auto& one : disks) files.passed.push_back(one.socket.get());
  for (std::size_t i = 0; i < port_count; ++i) files.passed.push_back(far_ends[i].get());
  vm::launch_plan plan;
  plan.argv = browser_argv(disks, port_count);
  plan.confinement.readable = {browser_file("vmlinuz"), browser_file("initrd.img")};
  if (vm::detect_qemu().accelerator == "kvm") plan.confinement.writable = {"/dev/kvm"};
  plan.confinement.secrets = std::move(secrets);
  plan.confinement.is_enabled = vm::detect_qemu().why_unconfined.empty();
  return vm::start_child(plan, ".", files, {}).map([this](const auto& child) { pid_ = child.pid; });
}

void browser_vm::stop() {
  if (pid_ == 0) return;
  ::kill(pid_, SIGKILL);
  ::waitpid(std::exchange(pid_, 0), nullptr, 0);
}

checked browser_vm::serve(port& p) {
  std::array<char, 64 * limits::KiB> bytes;  // NOLINT(*-member-init): recv fills it
  const auto now = clock::now();
  if (!p.channel.is_idle() && now - p.asked > client_silence_max)
    p.channel.abandon(make_error(errc::cancelled, "the client has stopped reading"));
  const auto got = p.channel.wants_input()
                       ? ::recv(p.socket.get(), bytes.data(), bytes.size(), MSG_DONTWAIT)
                       : -1;
  if (got > 0 || p.channel.has_ended() || !p.channel.wants_input()) p.heard = now;
  if (now - p.heard > guest_silence_max ||
      (got > 0 && !p.channel.receive({bytes.data(), static_cast<std::size_t>(got)})))
    return tl::unexpected(make_error(errc::invalid_state,
                                     "the temporary VM does not answer properly",
                                     "a file system in the backup may be damaged"));
  if (p.unsent.empty()) p.unsent = p.channel.take_output();
  if (p.unsent.empty()) return {};
  const auto sent =
      ::send(p.socket.get(), p.unsent.data(), p.unsent.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
  p.unsent.erase(0, static_cast<std::size_t>(std::max<ssize_t>(sent, 0)));
  return {};
}

checked browser_vm::pump() {
  std::vector<pollfd> awaited{{console_.get(), POLLIN, 0}};
  {
    const std::scoped_lock lock{mutex_};
    for (auto& p : ports_) {
      if (auto served = serve(p); !served) return served;
      if (p.channel.wants_input()) awaited.push_back({p.socket.get(), POLLIN, 0});
    }
  }
  if (::poll(awaited.data(), awaited.size(), pump_wait_ms) <= 0 || awaited[0].revents == 0)
    return {};
  std::array<char, console_tail_bytes> text{};
  const auto got = ::read(console_.get(), text.data(), text.size());
  if (got == 0 || (got < 0 && errno != EINTR && errno != EAGAIN))
    return tl::unexpected(make_error(
        errc::invalid_state, "the temporary VM has stopped: " +
                                 printable(program_result{.output = last_output_}.last_line())));
  last_output_.append(text.data(), static_cast<std::size_t>(std::max<ssize_t>(got, 0)));
  last_output_.erase(0, last_output_.size() - std::min(last_output_.size(), console_tail_bytes));
  return {};
}

bool browser_vm::is_ready() const {
  const std::scoped_lock lock{mutex_};
  return std::ranges::all_of(ports_, [](const port& p) { return p.channel.has_ended(); });
}

std::optional<pb::BackupPiece> browser_vm::check_from_download(const std::string& path) const {
  pb::BackupPiece out;
  for (const auto& [downloaded, gaps] : gaps_)
    if (downloaded == path) {
      out.set_is_last(true);
      *out.mutable_gaps() = gaps;
      return out;
    }
  const auto is_at_it = [&](const port& p) { return !p.channel.is_idle() && p.downloaded == path; };
  return std::ranges::any_of(ports_, is_at_it) ? std::optional{out} : std::nullopt;
}

tl::expected<pb::BackupPiece, error> browser_vm::read(const pb::BackupRead& request) {
  const std::scoped_lock lock{mutex_};
  auto* p = std::ranges::find(ports_, request.id(), &port::request);
  if (p == ports_.end()) {
    if (request.offset() != 0 || request.gives_up())
      return tl::unexpected(make_error(errc::cancelled, "the client has stopped reading"));
    if (request.only_checks())
      if (auto known = check_from_download(request.path())) return *known;
    // The one that has been idle longest, because a client may yet repeat its last request.
    p = std::ranges::min_element(ports_, {}, [](const port& one) {
      return std::pair{!one.channel.is_idle(), one.asked};
    });
    if (!p->channel.is_idle()) return {};
    if (auto begun = p->channel.begin(request); !begun) return tl::unexpected(begun.error());
    p->request = request.id();
    p->downloaded = request.names() == 0 ? request.path() : "";
  }
  p->asked = clock::now();
  if (request.gives_up()) p->channel.abandon(make_error(errc::cancelled, "it was cancelled"));
  auto piece = p->channel.read(request.offset());
  if (piece && piece->is_last() && !p->downloaded.empty()) {
    gaps_.emplace_front(std::exchange(p->downloaded, {}), piece->gaps());
    if (gaps_.size() > remembered_downloads_max) gaps_.pop_back();
  }
  return piece;
}

void browser_vm::report_read_error(const error& why, bool is_damage) {
  const std::scoped_lock lock{mutex_};
  for (auto& p : ports_)
    if (!p.channel.has_ended()) is_damage ? p.channel.report_damage(why) : p.channel.abandon(why);
}

}  // namespace blixard::images
