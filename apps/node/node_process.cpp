#include "apps/node/node_process.hpp"

#include <malloc.h>
#include <spdlog/details/null_mutex.h>
#include <spdlog/sinks/base_sink.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <memory>

#include "messages/limits.hpp"
#include "runtime/base/os/descriptors.hpp"
#include "runtime/base/os/log.hpp"

namespace blixard::apps {

namespace {

log_level level_of(spdlog::level::level_enum level) {
  return static_cast<log_level>(std::max(static_cast<int>(level) - 1, 0));  // trace becomes debug
}

/// Actors format their lines with spdlog.
class process_log_sink final : public spdlog::sinks::base_sink<spdlog::details::null_mutex> {
  void sink_it_(const spdlog::details::log_msg& line) override {
    write_log(level_of(line.level), {line.payload.data(), line.payload.size()});
  }
  void flush_() override {}
};

}  // namespace

void start_logging(const std::string& level) {
  spdlog::set_default_logger(
      std::make_shared<spdlog::logger>("blixard", std::make_shared<process_log_sink>()));
  spdlog::set_level(spdlog::level::from_str(level));
  set_log_level(level_of(spdlog::level::from_str(level)));
}

void log_and_flush(const char* text) {
  write_log(log_level::info, text);
  flush_log();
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
