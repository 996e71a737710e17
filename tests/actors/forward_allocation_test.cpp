// Counts the allocations and copied bytes of a forwarded request, with the real transport, router
// and event loop.
//
//   client ──► node 1: transport, router (a follower) ──► node 2: a transport that answers
//   (own thread)          └────────────── all on one loop, on one thread ──────────────┘
//
// Requests are sent one at a time, so that batching cannot hide a cost: any allocation in the round
// trip shows up once per request.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <thread>

#include "actors/routing/bridge.hpp"
#include "actors/routing/router.hpp"
#include "runtime/net/io/write_batch.hpp"
#include "tests/actors/over_sockets.hpp"
#include "tests/bench/allocations.hpp"

namespace blixard::actors::test {
namespace {

constexpr int warm_up = 2000;
constexpr int counted = 2000;
/// The forwarding node's costs, summed over the measured round trips.
struct costs {
  std::uint64_t allocations = 0;
  std::uint64_t copied_in = 0;  // body bytes moved after the read
  std::uint64_t staged = 0;     // bytes copied into the buffer of a gathered write

  [[nodiscard]] costs since(const costs& start) const {
    return {allocations - start.allocations, copied_in - start.copied_in, staged - start.staged};
  }
  static costs now(const net::transport& io) {
    const auto& c = io.counters();
    return {bench::allocations(), c.copied_in_bytes.get(), c.staged_bytes.get()};
  }
};

/// Answers every request with the frame's own body.
struct leader final : net::transport_handler {
  explicit leader(net::loop& l) : io(l, pool, *this, config_of(2)), where(*io.listen()) {}
  void on_frames(const net::connection_info& from, std::span<const frame_ptr> frames) override {
    for (const auto& f : frames) {
      auto h = f->header();
      h.kind = frame_kind::answer;
      h.deadline_ms = 0;
      (void)io.send_to(from.node, net::channel::main, f->with_header(h));
    }
  }
  routing::buffer_pool pool;
  net::transport io;
  net::address where;
};

/// The parameter is the body size of the request and of its answer, in bytes.
class forwarding : public testing::TestWithParam<std::size_t> {};

TEST_P(forwarding, allocates_nothing_and_copies_only_small_payloads_into_the_write_buffer) {
  const std::size_t value_bytes = GetParam();
  if (!block_pool::enabled) GTEST_SKIP() << "the pool is off under this sanitizer";
  sharing_config config;
  caf::actor_system system{config};
  net::loop loop;
  metrics::registry registry{"test"};
  status_page flags;
  shared_info info;
  info.self = node_id{1};
  info.registry = &registry;
  info.flags = &flags;
  links to;
  routing::buffer_pool pool;
  bridge in{to};
  net::transport io{loop, pool, in, config_of(1)};
  const auto where = *io.listen();
  leader far{loop};
  host router_host{system, loop};
  to.router = spawn_hosted<router>(system, router_host, to, info, &loop, &io, nullptr);
  post(to.router, members_changed{{{node_id{2}, far.where.to_string()}}});
  post(to.router, leader_changed{node_id{2}, term{1}});
  far.io.set_peer(node_id{1}, where);

  costs at_start, at_end;
  std::atomic<int> answers{0};
  std::thread caller{[&] {
    client c{where};
    const auto body = command_of(value_bytes);
    // Wait for the connection. An earlier request would be held until a tick, and this test has
    // none.
    for (bool connected = false; !connected;)
      run_on(loop, [&] { connected = io.connected(node_id{2}) && far.io.connected(node_id{1}); });
    for (int i = 1; i <= warm_up + counted; ++i) {
      c.send(*frame::make({.kind = frame_kind::command,
                           .deadline_ms = 60'000,
                           .request = request_id{static_cast<std::uint64_t>(i)}},
                          body));
      const auto h = c.receive();
      if (h.kind == frame_kind::answer && h.length == value_bytes &&
          h.request == request_id{static_cast<std::uint64_t>(i)})
        ++answers;
      else
        break;
      if (i == warm_up) run_on(loop, [&] { at_start = costs::now(io); });
    }
    run_on(loop, [&] { at_end = costs::now(io); });
    loop.post([&] { loop.stop(); });
  }};
  loop.run();
  caller.join();

  EXPECT_EQ(answers, warm_up + counted);
  ASSERT_GT(at_start.allocations, 0u) << "the allocation counter does not work";
  const auto cost = at_end.since(at_start);
  EXPECT_EQ(cost.allocations, 0u) << "in " << counted << " requests";
  EXPECT_EQ(cost.copied_in, 0u);
  const bool is_small = value_bytes <= net::write_batch::copy_max_bytes;
  const auto copied_per_frame = frame_header_bytes + (is_small ? value_bytes : 0);
  EXPECT_EQ(cost.staged, 2 * counted * copied_per_frame);  // request and answer
  EXPECT_THAT(
      registry.text("router_forwarded"),
      testing::HasSubstr("\nblixard_router_forwarded_total " + std::to_string(warm_up + counted)));

  end_hosted(system, loop, to.router);
  to = {};
}

INSTANTIATE_TEST_SUITE_P(body_bytes, forwarding, testing::Values(256, 4096));

}  // namespace
}  // namespace blixard::actors::test
