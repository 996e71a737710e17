#include "apps/node/node_process.hpp"

#include <malloc.h>
#include <spdlog/sinks/stdout_color_sinks.h>
#include <spdlog/spdlog.h>

#include <cstdlib>
#include <utility>

#include "messages/limits.hpp"
#include "runtime/base/os/descriptors.hpp"

namespace blixard::apps {

void start_logging(const std::string& level) {
  const bool plain = std::getenv("NO_COLOR") != nullptr;
  auto logger = spdlog::stderr_color_mt(
      "blixard", plain ? spdlog::color_mode::never : spdlog::color_mode::automatic);
  logger->set_pattern("%Y-%m-%dT%H:%M:%S.%e %^%l%$ %v");
  spdlog::set_default_logger(std::move(logger));
  spdlog::set_level(spdlog::level::from_str(level));
}

// Large, short-lived blocks, such as a snapshot during compression, should return to the kernel
// when they are freed. By default malloc raises its mmap threshold to the size of any freed block,
// and then retains that much in the heap of every thread that ever held a snapshot. The other two
// settings preserve the usual hysteresis.
void return_large_memory() {
  (void)mallopt(M_MMAP_THRESHOLD, 512 * 1024);
  (void)mallopt(M_TRIM_THRESHOLD, 1024 * 1024);
  (void)mallopt(M_TOP_PAD, 256 * 1024);
}

std::size_t clients_allowed() {
  const auto descriptors = raise_descriptor_limit();
  const auto clients = max_clients_for(descriptors);
  if (clients < limits::connections_max)
    spdlog::warn(
        "the open file limit is {}, which is enough for {} clients; raise it to {} for the maximum "
        "of {} clients (LimitNOFILE, ulimit -n)",
        descriptors, clients, descriptors_for_all_clients(), limits::connections_max);
  return clients;
}

}  // namespace blixard::apps
