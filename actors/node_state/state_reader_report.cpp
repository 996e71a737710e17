// The methods of state_reader with which this node reports on itself: its metrics, and for
// `cluster report`, facts about its host and its recent log lines.
#include <sys/utsname.h>
#include <unistd.h>

#include <sstream>
#include <string>
#include <string_view>

#include "actors/node_state/series_reader.hpp"
#include "actors/node_state/state_reader.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/text_table.hpp"

namespace blixard::actors {
namespace {

/// Returns the first line of the file that begins with `start`.
std::string line_in(const char* path, std::string_view start = {}) {
  std::istringstream lines{read_file(path).value_or("")};
  for (std::string line; std::getline(lines, line);)
    if (line.starts_with(start)) return line;
  return {};
}

}  // namespace

std::string state_reader::read_os_name() { return line_in("/etc/os-release", "PRETTY_NAME"); }

void state_reader::node_report(const origin& from, const pb::Query& /*q*/,
                               const frame_ptr& /*frame*/) {
  pb::Answer a;
  complete_header(a);
  const auto add = [&](const std::string& line) { a.mutable_lines()->add_lines(printable(line)); };
  utsname host{};
  ::uname(&host);
  add("Blixard " + info_.version + " on " + host.sysname + " " + host.release + " " + host.machine);
  add(os_name_);
  add(std::to_string(::sysconf(_SC_NPROCESSORS_ONLN)) + " CPUs, load " + line_in("/proc/loadavg"));
  add(line_in("/proc/meminfo", "MemTotal") + ", " + line_in("/proc/meminfo", "MemAvailable"));
  add("uptime " + line_in("/proc/uptime") + ", clock " +
      line_in("/sys/devices/system/clocksource/clocksource0/current_clocksource"));
  add("user " + std::to_string(::geteuid()) + ", " + info_.settings);
  add("");
  for (const auto& line : recent_log_lines()) add(line.substr(0, line.size() - 1));
  answer(from, a);
}

void state_reader::metrics_text(const origin& from, const pb::Query& q,
                                const frame_ptr& /*frame*/) {
  pb::Answer head;
  complete_header(head);
  head.set_index(machine_.applied_index().value());
  system_.spawn<series_reader>(to_, *info_.registry, from, std::move(head), q.metrics().filter());
}

}  // namespace blixard::actors
