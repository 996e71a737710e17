// Tests of requests that were forwarded to a node which then lost its leadership. They use the real
// transport and router; the other nodes either answer, or hang with their connections open.
#include <gtest/gtest.h>

#include <thread>

#include "actors/routing/bridge.hpp"
#include "actors/routing/router.hpp"
#include "tests/actors/over_sockets.hpp"

namespace blixard::actors::test {
namespace {

/// A peer that stores the requests it receives until the test calls answer().
struct other_node final : net::transport_handler {
  other_node(net::loop& l, std::uint64_t id)
      : io(l, pool, *this, config_of(id)), where(*io.listen()) {}
  void on_frames(const net::connection_info&, std::span<const frame_ptr> frames) override {
    received.insert(received.end(), frames.begin(), frames.end());
    if (answers_immediately) answer();
  }
  void answer(errc with = errc::conflict) {
    for (const auto& f : std::exchange(received, {}))
      (void)io.send_to(node_id{1}, net::channel::main,
                       error_answer(f->header().request, make_error(with, "x"), node_id{2}));
  }
  routing::buffer_pool pool;
  net::transport io;
  net::address where;
  std::vector<frame_ptr> received;
  bool answers_immediately = false;
};

struct follower {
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
  other_node first{loop, 2};
  other_node second{loop, 3};
  host router_host{system, loop};
  /// Without ticks, the router's short wait for a former leader never ends. Once the loop runs,
  /// only its thread may use this.
  bool is_ticking = true;

  follower() {
    info.self = node_id{1};
    info.registry = &registry;
    info.flags = &flags;
    to.router = spawn_hosted<router>(system, router_host, to, info, &loop, &io, nullptr);
    post(to.router, members_changed{{{node_id{2}, first.where.to_string()},
                                     {node_id{3}, second.where.to_string()}}});
    post(to.router, leader_changed{node_id{2}, term{1}});
    for (auto* n : {&first, &second}) n->io.set_peer(node_id{1}, where);
    loop.every(router::tick_ns / 10, [this] {
      if (is_ticking) post(to.router, tick_atom::value);
    });
  }
  ~follower() {
    end_hosted(system, loop, to.router);
    to = {};
  }
  /// Waits until all peers are connected, then calls `what` with a client on a separate thread.
  template <class F>
  void with_client(F&& what) {
    std::thread caller{[&] {
      client c{where};
      await([&] {
        return io.connected(node_id{2}) && io.connected(node_id{3}) &&
               first.io.connected(node_id{1}) && second.io.connected(node_id{1});
      });
      what(c);
      loop.post([&] { loop.stop(); });
    }};
    loop.run();
    caller.join();
  }
  template <class F>
  void await(F&& is_true) {
    bool yes = false;
    do {
      run_on(loop, [&] { yes = is_true(); });
    } while (!yes);
  }
  void follow_second() {
    run_on(loop, [&] { post(to.router, leader_changed{node_id{3}, term{2}}); });
  }
};

void ask(client& c, frame_kind kind, std::uint64_t request) {
  c.send(*frame::make({.kind = kind, .deadline_ms = 60'000, .request = request_id{request}},
                      command_of(100 + request)));
}

errc answer_of(client& c, std::uint64_t request) {
  std::string body;
  EXPECT_EQ(c.receive(&body).request, request_id{request});
  pb::Answer a;
  EXPECT_TRUE(a.ParseFromString(body));
  return static_cast<errc>(a.error());
}

TEST(former_leader, that_hangs_does_not_keep_requests_once_another_node_leads) {
  follower f;
  f.second.answers_immediately = true;
  f.with_client([&](client& c) {
    ask(c, frame_kind::command, 1);
    ask(c, frame_kind::query, 2);
    f.await([&] { return f.first.received.size() == 2; });
    f.follow_second();
    EXPECT_EQ(answer_of(c, 2), errc::conflict) << "a read is retried on the new leader";
    EXPECT_EQ(answer_of(c, 1), errc::leadership_lost);
  });
}

TEST(former_leader, that_only_lost_an_election_still_reports_the_outcome_of_a_command) {
  follower f;
  f.with_client([&](client& c) {
    ask(c, frame_kind::command, 1);
    f.await([&] { return f.first.received.size() == 1; });
    run_on(f.loop, [&] { f.is_ticking = false; });
    f.follow_second();
    run_on(f.loop, [&] { f.first.answer(); });
    EXPECT_EQ(answer_of(c, 1), errc::conflict);
  });
}

TEST(former_leader, that_rejects_commands_does_not_cause_them_to_be_reordered) {
  follower f;
  f.with_client([&](client& c) {
    ask(c, frame_kind::command, 1);
    ask(c, frame_kind::command, 2);
    f.await([&] { return f.first.received.size() == 2; });
    run_on(f.loop, [&] { f.is_ticking = false; });
    f.follow_second();
    ask(c, frame_kind::command, 3);
    ask(c, frame_kind::query, 4);
    f.await([&] { return !f.second.received.empty(); });
    run_on(f.loop, [&] {
      f.first.answer(errc::not_leader);
      f.is_ticking = true;
    });
    f.await([&] { return f.second.received.size() == 4; });
    std::vector<std::size_t> sizes;
    for (const auto& a : f.second.received) sizes.push_back(a->body().size());
    EXPECT_EQ(sizes, (std::vector<std::size_t>{104, 101, 102, 103}))
        << "reads do not wait for earlier commands";
  });
}

TEST(former_leader, that_hangs_delays_later_commands_until_the_earlier_ones_fail) {
  follower f;
  f.second.answers_immediately = true;
  f.with_client([&](client& c) {
    ask(c, frame_kind::command, 1);
    f.await([&] { return f.first.received.size() == 1; });
    f.follow_second();
    ask(c, frame_kind::command, 2);
    EXPECT_EQ(answer_of(c, 1), errc::leadership_lost);
    EXPECT_EQ(answer_of(c, 2), errc::conflict);
  });
}

TEST(former_leader, that_is_stopping_answers_forwarded_commands_with_not_leader) {
  follower f;
  f.with_client([&](client&) {
    run_on(f.loop, [&] {
      post(f.to.router, leader_changed{node_id{1}, term{2}});
      post(f.to.router, stop_atom::value);
      (void)f.first.io.send_to(
          node_id{1}, net::channel::main,
          frame::make(
              {.kind = frame_kind::command, .deadline_ms = 60'000, .request = request_id{5}},
              command_of(100)));
    });
    f.await([&] { return f.first.received.size() == 1; });
    pb::Answer a;
    EXPECT_TRUE(parse(a, f.first.received.front()->body()));
    EXPECT_EQ(static_cast<errc>(a.error()), errc::not_leader);
  });
}

}  // namespace
}  // namespace blixard::actors::test
