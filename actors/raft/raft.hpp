// The Raft actor connects this node's consensus::member (runtime/consensus/member/member.hpp) to
// the other actors. It turns their messages into calls on the member, and the member's requests
// into messages. It is the only writer of the published Raft flags.
//
//   router, wal, node-state ── messages ──► member ── member_environment ──► messages to them
//                                             ▲
//              flush, sent to itself ─────────┘  one output for all messages received before it
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "actors/hosted.hpp"
#include "actors/links.hpp"
#include "actors/raft/raft_metrics.hpp"
#include "messages/byte_limits.hpp"
#include "runtime/consensus/member/member.hpp"
#include "runtime/net/routing/buffer_pool.hpp"

namespace blixard::actors {

struct raft_options {
  std::uint64_t tick_ns = 0;           // period of the timer that sends tick_atom
  std::uint64_t snapshot_entries = 0;  // take a snapshot after this many applied entries
  std::uint64_t snapshot_age_ns = 0;   // of the newest snapshot on disk
  std::uint64_t snapshot_log_bytes = limits::snapshot_log_bytes;
  std::uint64_t snapshot_rate = 0;  // bytes per second, for all peers together; 0 means unlimited
  /// The partial snapshot that a previous process received.
  std::optional<storage::incoming_snapshot> incoming;
  std::string advertise;         // this node's address
  std::string snapshot_dir;      // shown in messages
  bool adaptive_window = false;  // pass the time to the core, so that its send windows adapt
  std::function<void(int, const std::string&)> fatal;
  routing::buffer_pool* pool = nullptr;  // the loop's pool; null means the heap
};

class raft_driver final : public hosted<raft_actor::base>, private consensus::member_environment {
 public:
  raft_driver(caf::actor_config& config, host* where, const links& to, shared_info& info,
              net::loop* loop, raft_options options, const raft::config& core_config,
              const raft::disk_state& disk, log_index applied);

  behavior_type make_behavior() override;

 private:
  // consensus::member_environment
  [[nodiscard]] std::uint64_t now_ns() const override;
  [[nodiscard]] std::uint64_t boottime_ns() const override;
  [[nodiscard]] std::int64_t uptime_ms() const override;
  [[nodiscard]] std::int64_t unix_ms() const override;
  [[nodiscard]] clock_report host_clock() const override;
  [[nodiscard]] consensus::running_clock known_clock() const override;
  void flush_soon() override;
  void persist(persist_request&& request) override;
  void compact(log_index through) override { send(to_.wal, compact_request{through}); }
  void keep(incoming_chunk&& chunk) override { send(to_.wal, std::move(chunk)); }
  void clear_damage_record() override { send(to_.wal, repaired_atom::value); }
  void apply(committed&& batch) override { send(to_.state, std::move(batch)); }
  void install(const snapshot& s) override { send(to_.state, install_snapshot{s}); }
  void read(ready_reads&& r) override { send(to_.state, std::move(r)); }
  void take_snapshot(const conf_state& conf) override;
  [[nodiscard]] std::string describe(const snapshot& s) const override;
  void send(to_peers&& frames) override { send(to_.router, std::move(frames)); }
  void grant(const consensus::lease_request& asked, std::uint64_t lease_ns) override;
  [[nodiscard]] bool is_present(node_id id) const override;
  [[nodiscard]] tl::expected<node_id, error> who_is_at(const std::string& address) const override;
  [[nodiscard]] std::uint32_t level() const override;
  [[nodiscard]] inventory_ptr inventory() const override { return info_.inventory.load(); }
  void refuse(const origin& to, const error& why) override;
  void done(const origin& to, const std::string& message) override;
  void route(const origin& from, frame_ptr frame) override;
  void leader_changed(node_id leader, blixard::term term) override;
  void view_changed() override;
  void note(consensus::member_event what, node_id who, std::uint64_t a, std::uint64_t b) override;
  void end(int code, const std::string& why) override { options_.fatal(code, why); }

  using hosted::send;

  void renew_lease(const lease_frame& f);
  void count(consensus::member_event what, std::uint64_t a, std::uint64_t b);
  void log(consensus::member_event what, node_id who, std::uint64_t a, std::uint64_t b) const;
  void publish();
  void update_member_metrics(const conf_state& conf);
  void update_peer_metrics(const raft::peer_status& p);

  const links& to_;
  shared_info& info_;
  net::loop* loop_;
  raft_options options_;
  bool lease_reads_;
  std::uint64_t ticks_ = 0;  // serves as the clock if there is no loop
  raft_metrics metrics_;
  metrics::peer_gauges peers_;  // maintained while this node is the leader
  consensus::member member_;
  bool flush_scheduled_ = false;
  node_id last_leader_;
  raft_status published_;
};

}  // namespace blixard::actors
