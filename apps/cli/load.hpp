// The load generator of `blixard bench kv`: one thread, a few connections, and many clients.
//
//  closed loop   Each client has one outstanding request, and sends the next after the reply.
//  open loop     With --rate, requests start on schedule regardless of the replies. Latency counts
//                from the scheduled time, which avoids coordinated omission.
//  fill          A closed loop that puts each key once, in order, and ends after the last.
//
// Failed requests are counted by error code. A closed-loop client continues after a short pause.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <vector>

#include "apps/cli/histogram.hpp"
#include "messages/errc.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/client/client.hpp"

namespace blixard::apps {

struct load_options {
  std::vector<endpoint> addresses;
  client::options connect_options;  // its addresses and lanes are overridden
  std::size_t clients = 64;
  std::size_t connections = 1;        // shared by the clients, spread over the addresses
  std::size_t value_bytes_min = 256;  // each put draws its value's size from this range
  std::size_t value_bytes_max = 256;
  std::size_t keys = 10'000;
  bool fill = false;  // excludes `reads` and `rate`
  double reads = 0;   // fraction of operations that are gets
  bool stale = false;
  std::uint64_t duration_ms = 10'000;
  double rate = 0;  // operations per second; 0 means a closed loop
  std::uint32_t timeout_ms = 5'000;
  std::uint64_t seed = 1;  // for choosing keys, sizes and operations
};

struct load_result {
  double seconds = 0;  // from the first request to the last counted answer
  histogram puts;      // nanoseconds
  histogram gets;
  std::uint64_t errors = 0;
  std::map<errc, std::uint64_t> errors_by_code;
  std::uint64_t unfinished = 0;      // still unanswered at the end
  std::uint64_t late_starts = 0;     // open loop: skipped, too many were outstanding
  std::uint64_t longest_gap_ns = 0;  // between two successes; shows the length of an outage

  [[nodiscard]] std::uint64_t operations() const noexcept { return puts.count() + gets.count(); }
};

/// Called a few times per second with the elapsed milliseconds and the operations so far.
using load_progress = std::function<void(std::uint64_t elapsed_ms, std::uint64_t operations)>;

/// Runs the load to completion on the calling thread.
[[nodiscard]] load_result run_load(const load_options& options, const load_progress& progress);

}  // namespace blixard::apps
