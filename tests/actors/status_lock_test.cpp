// Checks that a node takes no lock to answer `cluster status`, using the real transport, event loop
// and actors. The Raft, node-state and cache actors each add to the answer, and waking them must
// not involve a queue with a mutex.
//
//   client ──► transport ─► router ─► raft ─► node-state ─► cache ─► router ─► transport ──► client
//   (own thread)      └────────────────── all on one loop, on one thread ──────────┘
#include <gtest/gtest.h>

#include <mutex>
#include <thread>

#include "actors/cache/cache.hpp"
#include "actors/node_state/node_state.hpp"
#include "actors/raft/raft.hpp"
#include "actors/routing/bridge.hpp"
#include "actors/routing/router.hpp"
#include "tests/actors/over_sockets.hpp"
#include "tests/bench/locks.hpp"

namespace blixard::actors::test {
namespace {

constexpr int asked = 100;

bool locks_are_counted() {
  const auto before = bench::locks().taken;
  std::mutex one;
  const std::lock_guard hold{one};
  return bench::locks().taken > before;
}

/// A WAL stub that acknowledges every write immediately.
class quick_disk final : public hosted<wal_actor::base> {
 public:
  quick_disk(caf::actor_config& c, host* where, const links& to) : hosted(c, where), to_(to) {}
  behavior_type make_behavior() override {
    return {[this](const persist_request& p) {
              send<caf::message_priority::high>(to_.raft, persisted{p.seq});
            },
            [](sync_atom) {},
            [](const store_snapshot&) {},
            [](const snapshot_file_written&) {},
            [](const incoming_chunk&) {},
            [](const compact_request&) {},
            [](tick_atom) {},
            [](repaired_atom) {}};
  }

 private:
  const links& to_;
};

/// A single-node cluster with all the actors that answer a status query.
struct single_node {
  sharing_config config;
  caf::actor_system system{config};
  net::loop loop;
  metrics::registry registry{"test"};
  status_page flags;
  shared_info info;
  links to;
  routing::buffer_pool pool;
  bridge in{to};
  net::transport io{loop, pool, in, config_of(1)};
  net::address where = *io.listen();
  host router_host{system, loop}, raft_host{system, loop}, disk_host{system, loop};
  host state_host{system, loop}, cache_host{system, loop};

  single_node() {
    info.self = node_id{1};
    info.cluster = cluster_id{7};
    info.registry = &registry;
    info.flags = &flags;
    raft::config core;
    core.id = info.self;
    core.election_min_ticks = core.election_max_ticks = 3;
    core.heartbeat_ticks = 1;
    core.forward = false;
    raft::disk_state disk;
    disk.hard = {.term = term{1}, .vote = {}, .commit = log_index{1}};
    disk.snapshot = std::make_shared<const snapshot>(
        snapshot{.index = log_index{1}, .term = term{1}, .conf = {.voters = {info.self}}});
    state::machine machine;
    machine.apply(entry{.term = term{1}, .index = log_index{1}});
    auto self = std::make_shared<pb::Node>();
    self->set_id(info.self.value());
    self->set_level(limits::level);
    to.router = spawn_hosted<router>(system, router_host, to, info, &loop, &io, nullptr);
    to.wal = spawn_hosted<quick_disk>(system, disk_host, to);
    to.raft = spawn_hosted<raft_driver>(
        system, raft_host, to, info, &loop,
        raft_options{.tick_ns = 10'000'000,
                     .fatal = [](int, const std::string& why) { FAIL() << why; }},
        core, disk, log_index{1});
    to.cache = spawn_hosted<cache>(system, cache_host, to, info);
    to.state = spawn_hosted<node_state>(system, state_host, to, info, std::move(machine),
                                        std::move(self), &loop);
  }
  /// Must be called on the loop's thread.
  void tick() {
    post<caf::message_priority::high>(to.raft, tick_atom::value);
    post(to.state, tick_atom::value);
  }
  ~single_node() {
    end_hosted(system, loop, to.router, to.raft, to.wal, to.cache, to.state);
    to = {};
  }
};

/// The parameter is the kind of query: answered by the leader, or from this node's local state.
class status : public testing::TestWithParam<frame_kind> {};

TEST_P(status, is_answered_without_a_lock) {
  if (!locks_are_counted()) GTEST_SKIP() << "not under this sanitizer";
  single_node n;
  std::uint64_t locks = 0;
  std::thread caller{[&] {
    client c{n.where};
    pb::Query query;
    query.mutable_cluster_status();
    const auto ask = [&] {
      c.send(*frame::make({.kind = GetParam(), .deadline_ms = 60'000, .request = request_id{1}},
                          to_slice(query)));
      std::string body;
      (void)c.receive(&body);
      pb::Answer a;
      EXPECT_TRUE(a.ParseFromString(body));
      return a;
    };
    while (!n.flags.is_leader() || ask().status().members_size() == 0)
      run_on(n.loop, [&] { n.tick(); });
    std::uint64_t before = 0;
    run_on(n.loop, [&] { before = bench::locks().taken; });
    for (int i = 0; i < asked; ++i) EXPECT_EQ(ask().status().leader(), 1U);
    run_on(n.loop, [&] { locks = bench::locks().taken - before; });
    n.loop.post([&] { n.loop.stop(); });
  }};
  n.loop.run();
  caller.join();
  EXPECT_EQ(locks, 0U) << "in " << asked << " answers";
}

INSTANTIATE_TEST_SUITE_P(asked, status, testing::Values(frame_kind::query, frame_kind::local));

}  // namespace
}  // namespace blixard::actors::test
