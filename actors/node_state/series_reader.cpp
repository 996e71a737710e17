#include "actors/node_state/series_reader.hpp"

#include <algorithm>
#include <utility>

#include "actors/frames.hpp"
#include "actors/post.hpp"
#include "actors/watchdog.hpp"
#include "metrics/registry.hpp"

namespace blixard::actors {

series_reader::series_reader(caf::actor_config& config, const links& to,
                             const metrics::registry& all, origin from, pb::Answer head,
                             std::string filter)
    : caf::event_based_actor(config),
      to_(to),
      all_(all),
      from_(from),
      answer_(std::move(head)),
      filter_(std::move(filter)) {
  set_exception_handler(must_not_throw("metrics reader"));
}

caf::behavior series_reader::make_behavior() {
  const auto text = all_.text(filter_);
  auto& lines = *answer_.mutable_lines();
  for (std::size_t at = 0; at < text.size();) {
    const auto end = std::min(text.find('\n', at), text.size());
    lines.add_lines(text.substr(at, end - at));
    at = end + 1;
  }
  post(to_.router, answers{{{from_, answer_frame(from_.request, answer_)}}});
  return {};
}

}  // namespace blixard::actors
