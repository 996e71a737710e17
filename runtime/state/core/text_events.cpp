#include "runtime/state/core/text_events.hpp"

#include <algorithm>
#include <charconv>
#include <cstdint>

#include "messages/limits.hpp"
#include "runtime/state/core/text.hpp"

namespace blixard::state {
namespace {

/// Returns true for a command or a placement: repeats are not merged across these.
bool is_merge_boundary_text(std::string_view text) noexcept {
  return text.starts_with("told to ") || text.starts_with("placed on ") || text == "created";
}

/// Strips the details that differ between repeats: the process id and the next restart.
std::string kind_of_text(std::string_view text) {
  constexpr std::string_view process = " as process ";
  std::string out{text.substr(0, std::min(text.find(" ("), text.find(" [")))};
  if (const auto at = out.find(process); at != std::string::npos)
    out.erase(at, out.find_first_not_of("0123456789", at + process.size()) - at);
  return out;
}

/// Returns 3 for "... [3 times]", and 1 for text without a count.
std::uint64_t times_of(std::string_view text) noexcept {
  constexpr std::string_view end = " times]";
  const auto at = text.rfind(" [");
  if (at == std::string_view::npos || !text.ends_with(end)) return 1;
  std::uint64_t n = 0;
  const auto digits = text.substr(at + 2, text.size() - end.size() - at - 2);
  const auto read = std::from_chars(digits.data(), digits.data() + digits.size(), n);
  return read.ec == std::errc{} && read.ptr == digits.data() + digits.size() ? n : 1;
}

}  // namespace

int find_same_text(const pb::Vm& vm, std::string_view text) {
  const auto& events = vm.events();
  const auto kind = kind_of_text(text);
  for (int i = events.size() - 1; i >= 0 && !is_merge_boundary_text(events[i].text()); --i)
    if (kind_of_text(events[i].text()) == kind) return i;
  return -1;
}

std::string with_next_count(const pb::VmEvent& event, std::string_view text) {
  const auto times = " [" + std::to_string(times_of(event.text()) + 1) + " times]";
  return bounded(text, limits::vm_event_max_bytes - times.size()) + times;
}

std::string finished_text(const std::string& reason) {
  return reason.starts_with("finished") ? reason : "finished: " + reason;
}

}  // namespace blixard::state
