// Stub actors that record the messages they receive, and an actor system that the test runs step by
// step.
#pragma once

#include <caf/actor_registry.hpp>
#include <caf/actor_system.hpp>
#include <caf/actor_system_config.hpp>
#include <caf/event_based_actor.hpp>
#include <caf/scheduler/test_coordinator.hpp>
#include <caf/send.hpp>

#include "actors/frames.hpp"
#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "metrics/registry.hpp"
#include "runtime/consensus/member/lease_codec.hpp"

namespace blixard::actors::test {

/// The messages that the stubs received, by kind and in order of arrival.
struct record {
  std::vector<answered> answers;
  std::vector<peer_frame> peer_frames;
  std::vector<leader_changed> leaders;
  std::vector<reroute> reroutes;
  std::vector<proposals> proposals_batches;
  std::vector<reads> read_batches;
  std::vector<std::string> raft_order;  // kinds of the messages that the Raft stub received
  std::vector<persist_request> persists;
  std::vector<committed> commits;
  std::vector<ready_reads> evaluated;
  std::vector<status_query> status_queries;
  std::vector<persisted> acknowledged;
  std::vector<bool> disk_full;
  int repaired = 0;
  int snapshots_wanted = 0;
  std::vector<log_index> offered;    // snapshots sent to the WAL
  std::vector<log_index> snapshots;  // snapshots reported as stored
  std::vector<incoming_chunk> kept;
  std::vector<log_index> compacted;
  std::vector<frame_ptr> local_requests;
  std::vector<members_changed> members;
  std::vector<plan_job_ptr> jobs;
  std::vector<lease_frame> renewals;
};

class router_stub final : public router_actor::base {
 public:
  router_stub(caf::actor_config& c, record& r) : router_actor::base(c), r_(r) {}
  behavior_type make_behavior() override {
    return {[](inbound&) {},
            [this](const to_peers& m) {
              r_.peer_frames.insert(r_.peer_frames.end(), m.frames.begin(), m.frames.end());
            },
            [this](const answers& m) {
              r_.answers.insert(r_.answers.end(), m.list.begin(), m.list.end());
            },
            [this](const local_request& m) { r_.local_requests.push_back(m.frame); },
            [](drain_atom) {},
            [this](const leader_changed& m) { r_.leaders.push_back(m); },
            [this](const reroute& m) { r_.reroutes.push_back(m); },
            [this](const members_changed& m) { r_.members.push_back(m); },
            [](const connection_closed&) {},
            [](tick_atom) {},
            [](stop_atom) {}};
  }

 private:
  record& r_;
};

class raft_stub final : public raft_actor::base {
 public:
  raft_stub(caf::actor_config& c, record& r) : raft_actor::base(c), r_(r) {}
  behavior_type make_behavior() override {
    return {[this](const raft_frames& m) {
              r_.raft_order.push_back(
                  m.frames.front()->header().cls == priority::critical ? "critical" : "raft");
            },
            [this](const proposals& m) {
              r_.raft_order.emplace_back("proposals");
              r_.proposals_batches.push_back(m);
            },
            [this](const persisted& m) { r_.acknowledged.push_back(m); },
            [](flush_atom) {},
            [this](const disk_space& d) { r_.disk_full.push_back(d.full); },
            [this](const reads& m) { r_.read_batches.push_back(m); },
            [](const applied_up_to&) {},
            [](tick_atom) {},
            [](const admin_request&) {},
            [this](const lease_frame& m) {
              // Without an incarnation, it is only a report on the host.
              if (consensus::decode_lease_request(m.frame->body()).value().incarnation != 0)
                r_.renewals.push_back(m);
            },
            [](const removed_notice&) {},
            [](const leaseholders&) {},
            [](const withheld_leases&) {},
            [](const drive_probed&) {},
            [this](const snapshot_stored& m) { r_.snapshots.push_back(m.snap.index); },
            [](const status_query&) {},
            [](stop_atom) {}};
  }

 private:
  record& r_;
};

class wal_stub final : public wal_actor::base {
 public:
  wal_stub(caf::actor_config& c, record& r) : wal_actor::base(c), r_(r) {}
  behavior_type make_behavior() override {
    return {[this](const persist_request& m) { r_.persists.push_back(m); },
            [](sync_atom) {},
            [this](const store_snapshot& m) { r_.offered.push_back(m.snap.index); },
            [](const snapshot_file_written&) {},
            [this](const incoming_chunk& m) { r_.kept.push_back(m); },
            [this](const compact_request& m) { r_.compacted.push_back(m.through); },
            [](tick_atom) {},
            [this](repaired_atom) { ++r_.repaired; }};
  }

 private:
  record& r_;
};

class state_stub final : public state_actor::base {
 public:
  state_stub(caf::actor_config& c, record& r) : state_actor::base(c), r_(r) {}
  behavior_type make_behavior() override {
    return {[this](const committed& m) { r_.commits.push_back(m); },
            [this](const ready_reads& m) { r_.evaluated.push_back(m); },
            [](const local_query&) {},
            [](const install_snapshot&) {},
            [](const machine_loaded&) {},
            [this](const take_snapshot&) { ++r_.snapshots_wanted; },
            [](tick_atom) {},
            [this](const status_query& m) { r_.status_queries.push_back(m); },
            [](const local_answer&) {},
            [](longer_lease_atom) {},
            [](leave_atom) {}};
  }

 private:
  record& r_;
};

/// Records planning jobs without running them, so that the test decides when each finishes.
class planner_stub final : public planner_actor::base {
 public:
  planner_stub(caf::actor_config& c, record& r) : planner_actor::base(c), r_(r) {}
  behavior_type make_behavior() override {
    return {[this](const plan_request& m) { r_.jobs.push_back(m.job); },
            [](const placement_request&) {},
            [](const survey_request&) {},
            [](const problems_request&) {},
            [](poll_atom) {},
            [](const heartbeat&) {}};
  }

 private:
  record& r_;
};

class testing_config : public caf::actor_system_config {
 public:
  testing_config() { set("scheduler.policy", caf::atom("testing")); }
};

/// The environment of one node's actors. Messages are processed only during `run()`.
struct member_environment {
  // These three must outlive `system`: a delayed message keeps its actor alive until the system
  // ends.
  record seen;
  metrics::registry registry{"test"};
  status_page flags;
  testing_config config;
  caf::actor_system system{config};
  shared_info info;
  links to;

  member_environment() {
    info.self = node_id{1};
    info.cluster = cluster_id{7};
    info.flags = &flags;
    info.registry = &registry;
  }
  ~member_environment() {
    for (const auto& a :
         {caf::actor_cast<caf::actor>(to.router), caf::actor_cast<caf::actor>(to.raft),
          caf::actor_cast<caf::actor>(to.wal), caf::actor_cast<caf::actor>(to.state),
          caf::actor_cast<caf::actor>(to.cache), caf::actor_cast<caf::actor>(to.planner),
          caf::actor_cast<caf::actor>(to.vm), caf::actor_cast<caf::actor>(to.lease)})
      if (a) caf::anon_send_exit(a, caf::exit_reason::user_shutdown);
    to = {};
    run();
  }
  void run() { dynamic_cast<caf::scheduler::test_coordinator&>(system.scheduler()).run(); }
};

inline frame_ptr kv_put(const std::string& key, const std::string& value, request_id request) {
  pb::Command c;
  c.mutable_kv_put()->set_key(key);
  c.mutable_kv_put()->set_value(value);
  return frame::make({.kind = frame_kind::command, .deadline_ms = 1000, .request = request},
                     to_slice(c));
}
inline frame_ptr kv_put(const std::string& key, request_id request = request_id{1}) {
  return kv_put(key, "v", request);
}
/// Returns a command of exactly `bytes` bytes; `bytes` must be at least 100.
inline slice command_of(std::size_t bytes) {
  pb::Command c;
  auto& value = *c.mutable_kv_put()->mutable_value();
  value.assign(bytes, 'v');
  value.resize(2 * bytes - c.ByteSizeLong());
  EXPECT_EQ(c.ByteSizeLong(), bytes);
  return to_slice(c);
}

inline pb::Answer answer_in(const frame_ptr& f) {
  pb::Answer a;
  EXPECT_TRUE(parse(a, f->body()));
  return a;
}

}  // namespace blixard::actors::test
