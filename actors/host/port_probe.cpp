#include "actors/host/port_probe.hpp"

#include <utility>

#include "actors/frames.hpp"
#include "actors/post.hpp"
#include "actors/watchdog.hpp"
#include "runtime/network/host/host_network.hpp"

namespace blixard::actors {

port_probe::port_probe(caf::actor_config& config, const links& to,
                       const network::host_network& host_network, origin from, pb::Answer answer,
                       target destination, std::shared_ptr<std::atomic<int>> busy)
    : caf::event_based_actor(config),
      to_(to),
      network_(host_network),
      from_(from),
      answer_(std::move(answer)),
      destination_(destination),
      busy_(std::move(busy)) {
  set_exception_handler(must_not_throw("port probe"));
}

caf::behavior port_probe::make_behavior() {
  answer_.mutable_lines()->add_lines(
      std::string{network_.probe_port(destination_.address, destination_.port)});
  busy_->fetch_sub(1, std::memory_order_relaxed);
  post(to_.router, answers{{{from_, answer_frame(from_.request, answer_)}}});
  return {};
}

}  // namespace blixard::actors
