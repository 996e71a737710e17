#include "actors/host/remote_console.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

#include "actors/frames.hpp"
#include "actors/post.hpp"
#include "actors/watchdog.hpp"
#include "runtime/guard/shared/console.hpp"

namespace blixard::actors {

std::vector<std::string> merge_previous_output(std::vector<std::string> own,
                                               const std::vector<std::string>& former,
                                               std::size_t wanted) {
  if (former.empty()) return own;
  const auto last_start = std::find_if(own.rbegin(), own.rend(), [](const std::string& line) {
    return line.starts_with(vm::start_line_prefix);
  });
  auto at = last_start == own.rend() ? own.begin() : std::prev(last_start.base());
  // The limit must allow for the separator and at least one more line.
  if (static_cast<std::size_t>(own.end() - at) + 2 > wanted) {
    if (wanted == default_log_lines)
      own.front() =
          "[blixard] a larger -n shows earlier lines, including those from the previous node";
    return own;
  }
  if (at != own.begin()) at = std::next(own.insert(at, "---- the last lines on another node ----"));
  own.insert(at, former.begin(), former.end());
  if (own.size() > wanted) own.erase(own.begin(), own.end() - static_cast<std::ptrdiff_t>(wanted));
  return own;
}

remote_console::remote_console(caf::actor_config& config, const links& to, node_id node,
                               pb::VmLogs wanted, lines_fn then)
    : caf::event_based_actor(config),
      to_(to),
      node_(node),
      request_(std::move(wanted)),
      on_lines_(std::move(then)) {
  set_exception_handler(must_not_throw("remote console"));
}

caf::behavior remote_console::make_behavior() {
  pb::Query q;
  *q.mutable_vm_left_logs() = request_;
  post(to_.router, local_request{frame::make({.kind = frame_kind::local,
                                              .deadline_ms = deadline_ms,
                                              .request = request_id{1},
                                              .target = node_},
                                             to_slice(q)),
                                 caf::actor_cast<caf::strong_actor_ptr>(this)});
  return {[this](const local_answer& response) {
    pb::Answer a;
    on_lines_(parse(a, response.frame->body()) && a.error() == 0 ? tail_lines(a.lines())
                                                                 : std::vector<std::string>{});
    quit();
  }};
}

std::vector<std::string> remote_console::tail_lines(const pb::TextLines& lines) {
  std::vector<std::string> out;
  std::size_t bytes = 0;
  for (auto line = lines.lines().rbegin(); line != lines.lines().rend(); ++line) {
    bytes += line->size() + 1;
    if (bytes > max_bytes) break;
    out.push_back(*line);
  }
  std::ranges::reverse(out);
  return out;
}

}  // namespace blixard::actors
