#include "runtime/vm/guest/job_end.hpp"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>

#include "messages/domain/vm_job.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/guard/shared/console.hpp"

namespace blixard::vm {
namespace {

std::optional<std::uint32_t> exit_code_in(std::string_view line) {
  const auto at = line.rfind(exit_code_line);
  if (at == std::string_view::npos) return std::nullopt;
  const auto code = parse_unsigned(line.substr(at + exit_code_line.size()), job_limits::exit_code);
  return code ? std::optional{static_cast<std::uint32_t>(*code)} : std::nullopt;
}

/// Adds the last lines to `end`, up to the limits of an event, because the report goes into the
/// Raft log.
void keep_last(std::vector<std::string> lines, pb::VmEnd& end) {
  while (!lines.empty() && lines.back().empty()) lines.pop_back();
  std::size_t bytes_left = job_limits::output_bytes;
  std::size_t first = lines.size();
  while (first != 0 && bytes_left != 0 && lines.size() - first < job_limits::output_lines) {
    auto& line = lines[--first];
    const auto taken = std::min(bytes_left, line.size());
    line = std::string{utf8_tail(line, taken)};
    bytes_left -= taken;
  }
  for (; first != lines.size(); ++first) end.add_output(std::move(lines[first]));
}

void add_last_lines(std::string_view bytes, std::vector<std::string>& lines) {
  bytes.remove_prefix(bytes.size() - std::min(bytes.size(), 2 * job_limits::output_bytes));
  while (!bytes.empty()) {
    const auto end = std::min(bytes.find('\n'), bytes.size());
    lines.push_back(clean_line(bytes.substr(0, end)));
    bytes.remove_prefix(std::min(end + 1, bytes.size()));
  }
}

}  // namespace

pb::VmEnd end_of_run(const guard_state& state, backend_kind backend,
                     std::vector<std::string> console) {
  constexpr int by_signal = 128;
  pb::VmEnd end;
  const bool by_itself = state.phase == guard_phase::exited && state.by == ended_by::itself;
  if (by_itself && backend == backend_kind::process) {
    const int code = state.signal != 0 ? by_signal + state.signal : state.exit_code;
    if (code >= 0) end.set_exit_code(static_cast<std::uint32_t>(code));
  } else if (by_itself && state.finished) {
    const auto code_line =
        std::find_if(console.rbegin(), console.rend(),
                     [](const std::string& line) { return exit_code_in(line).has_value(); });
    end.set_exit_code(code_line == console.rend() ? 0 : exit_code_in(*code_line).value_or(0));
    // Drop the exit code line and the shutdown messages after it.
    if (code_line != console.rend()) console.erase(std::prev(code_line.base()), console.end());
  }
  keep_last(std::move(console), end);
  return end;
}

pb::VmEnd end_of_command(const pb::GuestOutput& output) {
  pb::VmEnd end;
  end.set_of_command(true);
  if (output.ended()) end.set_exit_code(output.exit_code());
  std::vector<std::string> lines;
  add_last_lines(output.out(), lines);
  add_last_lines(output.err(), lines);
  keep_last(std::move(lines), end);
  return end;
}

}  // namespace blixard::vm
