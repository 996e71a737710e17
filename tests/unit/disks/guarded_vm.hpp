// Simulates the guard's side of a VM on node 1: a real relay, a cluster that applies the real state
// rules, and a guest that can be paused. The test supplies QEMU's side of the NBD socket, either
// with an in-process client or with QEMU's own tools.
#pragma once

#include <fcntl.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/stat.h>

#include <algorithm>
#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "messages/uuid.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/io/nbd.hpp"
#include "runtime/disks/io/relay_thread.hpp"
#include "runtime/disks/replication/entries.hpp"
#include "runtime/state/core/replicas.hpp"
#include "tests/unit/disks/remote_node.hpp"

namespace blixard::disks::test {

/// Holds the VM's replicated state and the addresses of the nodes.
class small_cluster {
 public:
  explicit small_cluster(std::uint64_t bytes, const std::vector<std::string>& disks = {disk_uuid}) {
    vm_.set_id(5);
    vm_.set_node(1);
    for (const auto& uuid : disks) {
      auto& disk = *vm_.add_disks();
      disk.set_id(uuid_of(uuid));
      disk.set_bytes(bytes);
      disk.add_copies()->set_node(1);
    }
  }
  /// Adds a replica on `node`. With `later`, the replica is added to an existing VM and starts out
  /// of date; otherwise it starts in sync, as for a new VM.
  void add_copy(std::uint64_t node, std::string address, bool later = false) {
    const std::scoped_lock lock{mutex_};
    addresses_[node_id{node}] = std::move(address);
    for (auto& disk : *vm_.mutable_disks()) {
      auto& c = *disk.add_copies();
      c.set_node(node);
      if (later) c.set_state(pb::Disk::COPY_OUT);
    }
    if (later) vm_.set_copies_generation(vm_.copies_generation() + 1);
  }
  void carry_out(const replication::proposal& w) {
    const std::scoped_lock lock{mutex_};
    if (!has_majority_) return;
    (void)state::change_replicas(vm_, replication::change_of(w, vm_id{vm_.id()}, node_id{1}), 1);
  }
  [[nodiscard]] replication::decision decided() const {
    const std::scoped_lock lock{mutex_};
    auto out = replication::decision_of(vm_, addresses_);
    for (auto& c : out.replicas) c.turn = replication::turn_state::full_copy;  // nobody else waits
    return out;
  }
  [[nodiscard]] bool is_in_sync(std::uint64_t node) const {
    const auto d = decided();
    const auto c = std::ranges::find(d.replicas, node_id{node}, &replication::replica::node);
    return c != d.replicas.end() && c->state == replication::replica_state::in_sync;
  }
  void set_majority(bool has_majority) {
    const std::scoped_lock lock{mutex_};
    has_majority_ = has_majority;
  }

 private:
  mutable std::mutex mutex_;
  pb::Vm vm_;
  replication::node_addresses addresses_;
  bool has_majority_ = true;
};

/// Runs the relay for a VM's disks, and handles the relay's updates on a separate thread, as a
/// guard does.
class guarded_vm {
 public:
  /// Tests of the change maps shorten this.
  static inline std::uint64_t checkpoint_every_ms = relay_thread::settings{}.checkpoint_every_ms;

  /// `data_dir` is the data directory of node 1. Missing disks are created there.
  guarded_vm(small_cluster& cluster_state, const std::string& data_dir, std::uint64_t bytes,
             tls_files tls = {}, const std::vector<std::string>& uuids = {disk_uuid})
      : state_(cluster_state) {
    relay_thread::settings s{
        .disks = {}, .self = node_id{1}, .cluster = cluster, .tls = std::move(tls), .owner = "{}"};
    s.checkpoint_every_ms = checkpoint_every_ms;
    for (const auto& uuid : uuids) {
      auto disk = replica_file::open(data_dir, uuid, bytes, "{}");
      auto pair = make_nbd_pair();
      CHECK(disk.has_value() && pair.has_value());
      qemu_.push_back(std::move(pair->second));
      s.disks.push_back({disk->directory(), std::move(pair->first)});
      disks_.push_back(std::move(*disk));
    }
    auto started = relay_thread::start(std::move(s));
    CHECK(started.has_value());
    relay_ = std::move(*started);
  }
  ~guarded_vm() {
    {
      const std::scoped_lock lock{mutex_};
      stopping_ = true;
    }
    if (thread_.joinable()) thread_.join();
  }
  /// Starts the guard's thread. The callbacks stand in for the QMP commands that pause and resume
  /// the guest.
  void start(
      std::function<void()> stop = [] {}, std::function<void()> resume_guest = [] {}) {
    stop_guest_ = std::move(stop);
    resume_guest_ = std::move(resume_guest);
    thread_ = std::thread{[this] { run(); }};
  }
  guarded_vm(const guarded_vm&) = delete;
  guarded_vm& operator=(const guarded_vm&) = delete;

  [[nodiscard]] std::string path(std::size_t disk = 0) const {
    return disks_[disk].directory() + "/data";
  }
  [[nodiscard]] unique_fd take_qemu_end(std::size_t disk = 0) { return std::move(qemu_[disk]); }
  [[nodiscard]] relay_thread& relay() { return *relay_; }

  /// Waits until the relay's latest update satisfies the predicate. Returns false after 20 s.
  bool await(const std::function<bool(const relay_thread::updates&)>& holds) {
    std::unique_lock lock{mutex_};
    return changed_.wait_for(lock, std::chrono::seconds{20}, [&] { return holds(last_); });
  }
  bool await_begin() {
    return await([](const auto& n) { return n.should == relay_thread::guest::runs; });
  }
  bool await_in_sync(std::uint64_t node) {
    return await([&](const auto& n) { return state_.is_in_sync(node) && !n.proposal; });
  }
  /// Returns the human-readable status of the replica on `node`.
  [[nodiscard]] std::string why(std::uint64_t node) {
    const std::scoped_lock lock{mutex_};
    for (const auto& c : last_.replicas)
      if (c.node == node_id{node}) return c.why;
    return "there is no replica on node " + std::to_string(node);
  }
  /// Waits until the relay has logged a note that contains `text`.
  bool await_note(std::string_view text) {
    return await([&](const auto&) {
      return std::ranges::any_of(notes_,
                                 [&](const auto& n) { return n.find(text) != std::string::npos; });
    });
  }

 private:
  void run() {
    auto last_decision = state_.decided();
    relay_->decide(last_decision);
    auto was = relay_thread::guest::waits;
    for (;;) {
      pollfd p{relay_->updates_fd(), POLLIN, 0};
      (void)::poll(&p, 1, 20);
      auto now = relay_->take_updates();
      if (now.proposal) state_.carry_out(*now.proposal);
      const auto decided = state_.decided();
      if (decided != last_decision) relay_->decide(last_decision = decided);
      if (now.should == relay_thread::guest::is_paused && now.pause_request != paused_) {
        paused_ = now.pause_request;
        stop_guest_();
        relay_->paused(now.pause_request);
      } else if (now.should == relay_thread::guest::runs && was != now.should) {
        resume_guest_();
      }
      was = now.should;
      const std::scoped_lock lock{mutex_};
      notes_.insert(notes_.end(), now.notes.begin(), now.notes.end());
      last_ = std::move(now);
      changed_.notify_all();
      if (stopping_) return;
    }
  }

  small_cluster& state_;
  std::function<void()> stop_guest_, resume_guest_;
  std::vector<replica_file> disks_;  // holds the disks' locks
  std::vector<unique_fd> qemu_;
  std::unique_ptr<relay_thread> relay_;
  std::uint32_t paused_ = 0;

  std::mutex mutex_;
  std::condition_variable changed_;
  relay_thread::updates last_;
  std::vector<std::string> notes_;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace blixard::disks::test
