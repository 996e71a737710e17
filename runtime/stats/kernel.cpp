#include "runtime/stats/kernel.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <filesystem>
#include <optional>
#include <string_view>

#include "messages/unique_fd.hpp"

namespace blixard::stats {
namespace {

using statistic = pb::Figure;

constexpr std::size_t chunk_bytes = 4096;
constexpr std::size_t text_max_bytes = std::size_t{4} << 20U;  // enough for about 30,000 interfaces
constexpr double stat_block_bytes = 512;

/// Removes and returns the next whitespace-separated field; empty at the end of `text`.
std::string_view next_word(std::string_view& text) {
  const auto is_blank = [](char c) { return c == ' ' || c == '\n'; };
  const auto* begin = std::find_if_not(text.begin(), text.end(), is_blank);
  const auto* end = std::find_if(begin, text.end(), is_blank);
  text = {end, text.end()};
  return {begin, end};
}

double number_of(std::string_view word) {
  std::uint64_t n = 0;
  const auto failed = std::from_chars(word.data(), word.data() + word.size(), n).ec;
  return failed == std::errc{} ? static_cast<double>(n) : unknown;
}

template <std::size_t N>
std::array<double, N> first_numbers(std::string_view text) {
  std::array<double, N> out{};
  for (auto& n : out) n = number_of(next_word(text));
  return out;
}

double number_after(std::string_view text, std::string_view key) {
  const auto at = text.find(key);
  return at == std::string_view::npos ? unknown : first_numbers<1>(text.substr(at + key.size()))[0];
}

double seconds_of(double ticks) { return ticks / static_cast<double>(::sysconf(_SC_CLK_TCK)); }

struct process {
  double ticks = 0;  // includes reaped children
  double threads = 0;
  double start = 0;
  double pages = 0;
};

/// Parses /proc/PID/stat; proc(5) numbers its fields from 1. The second field is the command name,
/// which may contain any character.
std::optional<process> parse_process_stat(std::string_view stat) {
  const auto name_end = stat.rfind(')');
  if (name_end == std::string_view::npos) return std::nullopt;
  const auto all = first_numbers<22>(stat.substr(name_end + 1));
  const auto field = [&all](std::size_t n) { return all[n - 3]; };
  if (!is_known(field(24))) return std::nullopt;
  return process{field(14) + field(15) + field(16) + field(17), field(20), field(22), field(24)};
}

double stored_bytes(const std::vector<std::string>& files) {
  double sum = files.empty() ? unknown : 0;
  for (const auto& file : files) {
    struct stat info {};
    const bool exists = ::stat(file.c_str(), &info) == 0;
    sum += exists ? static_cast<double>(info.st_blocks) * stat_block_bytes : unknown;
  }
  return sum;
}

}  // namespace

std::string_view kernel::read_proc_file(const std::string& name) {
  const unique_fd file{::open((proc_ + "/" + name).c_str(), O_RDONLY | O_CLOEXEC)};
  for (std::size_t size = 0; file && size <= text_max_bytes;) {
    if (buffer_.size() < size + chunk_bytes) buffer_.resize(2 * (size + chunk_bytes));
    const auto got = ::read(file.get(), buffer_.data() + size, buffer_.size() - size);
    if (got < 0) break;
    if (got == 0) return {buffer_.data(), size};
    size += static_cast<std::size_t>(got);
  }
  return {};
}

values kernel::read(const source& vm) {
  values out = nothing_known;
  read_processes(vm, out);
  read_links(vm, out);
  out[statistic::DISK_STORED] = stored_bytes(vm.disks);
  return out;
}

/// Parents are read before their children, so a child that is reaped in between is missed in this
/// round but never counted twice.
void kernel::read_processes(const source& vm, values& out) {
  std::vector<std::uint64_t> pids;
  if (vm.ancestor != 0) add_children(vm.ancestor, false, pids);
  std::erase(pids, vm.pid);
  pids.insert(pids.begin(), vm.pid);
  process sum;
  double read_bytes = 0;
  double written_bytes = 0;
  for (std::size_t i = 0; i < pids.size(); ++i) {
    const auto directory = std::to_string(pids[i]);
    const auto one = parse_process_stat(read_proc_file(directory + "/stat"));
    if (i == 0 && (!one || one->start != static_cast<double>(vm.pid_start))) return;
    if (!one) continue;
    sum.ticks += one->ticks;
    sum.pages += one->pages;
    sum.threads += one->threads;
    if (sum.threads > threads_max) return;
    const auto io = read_proc_file(directory + "/io");
    read_bytes += number_after(io, "\nread_bytes:");
    written_bytes += number_after(io, "\nwrite_bytes:");
    if (vm.ancestor != 0) add_children(pids[i], one->threads > 1, pids);
  }
  if (vm.relay != 0) {
    const auto io = read_proc_file(std::to_string(vm.relay) + "/io");
    read_bytes += number_after(io, "\nread_bytes:");
    written_bytes += number_after(io, "\nwrite_bytes:");
  }
  out[statistic::CPU] = seconds_of(sum.ticks);
  out[statistic::HOST_MEMORY] = sum.pages * static_cast<double>(::sysconf(_SC_PAGESIZE));
  out[statistic::DISK_READ] = read_bytes;
  out[statistic::DISK_WRITE] = written_bytes;
}

/// The kernel lists a child under the thread that started it.
void kernel::add_children(std::uint64_t pid, bool has_threads, std::vector<std::uint64_t>& to) {
  const auto tasks = std::to_string(pid) + "/task/";
  const auto add = [&](const std::string& thread) {
    auto text = read_proc_file(tasks + thread + "/children");
    while (to.size() <= threads_max) {
      const auto child = number_of(next_word(text));
      if (!is_known(child)) return;
      to.push_back(static_cast<std::uint64_t>(child));
    }
  };
  if (!has_threads) return add(std::to_string(pid));
  std::error_code failed;
  for (std::filesystem::directory_iterator it{proc_ + "/" + tasks, failed}, end;
       !failed && it != end; it.increment(failed))
    add(it->path().filename().string());
}

/// Directions are swapped: bytes that the host sends on a tap are received by the guest.
void kernel::read_links(const source& vm, values& out) {
  if (vm.links.empty()) return;
  const auto& all = links_in(vm.network_space);
  traffic sum;
  for (const auto& name : vm.links) {
    const auto found = all.find(name);
    if (found == all.end()) return;
    sum.received += found->second.received;
    sum.sent += found->second.sent;
  }
  out[statistic::NETWORK_IN] = sum.sent;
  out[statistic::NETWORK_OUT] = sum.received;
}

const kernel::links& kernel::links_in(const std::string& space) {
  const auto [found, is_new] = links_by_namespace_.try_emplace(space);
  if (!is_new) return found->second;
  const auto holder = std::filesystem::path{space}.parent_path().parent_path().filename().string();
  auto text = read_proc_file((space.empty() ? "self" : holder) + "/net/dev");
  // Each line is "NAME: " followed by eight numbers per direction, of which the first is bytes.
  for (auto colon = text.find(':'); colon != std::string_view::npos; colon = text.find(':')) {
    const auto head = text.substr(0, colon);
    text.remove_prefix(colon + 1);
    const auto numbers = first_numbers<9>(text);
    found->second.emplace(head.substr(head.find_last_of(" \n") + 1),
                          traffic{numbers[0], numbers[8]});
  }
  return found->second;
}

host_reading kernel::read_host(const std::string& data_dir) {
  host_reading out;
  out.cpus = static_cast<std::uint32_t>(std::max(0L, ::sysconf(_SC_NPROCESSORS_ONLN)));
  // "cpu", user, nice, system, idle, iowait, irq, softirq
  const auto ticks = first_numbers<8>(read_proc_file("stat"));
  out.used[statistic::CPU] = seconds_of(ticks[1] + ticks[2] + ticks[3] + ticks[6] + ticks[7]);

  const auto memory = read_proc_file("meminfo");
  const auto total = 1024 * number_after(memory, "MemTotal:");
  out.used[statistic::HOST_MEMORY] = total - 1024 * number_after(memory, "MemAvailable:");
  if (is_known(total)) out.memory_bytes = static_cast<std::uint64_t>(total);

  struct statvfs disk {};
  if (::statvfs(data_dir.c_str(), &disk) != 0 || disk.f_blocks == 0) return out;
  const auto used = (disk.f_blocks - disk.f_bfree) * disk.f_frsize;
  out.disk_bytes = used + disk.f_bavail * disk.f_frsize;  // the same calculation as df(1)
  out.used[statistic::DISK_STORED] = static_cast<double>(used);
  out.used[statistic::DISK_FULL] =
      100 * static_cast<double>(used) / static_cast<double>(out.disk_bytes);
  return out;
}

}  // namespace blixard::stats
