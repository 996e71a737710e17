// The images of a node: their files, who else has them, and the disks that are made of them.
//
//   actors/host/images.hpp ─► answer(): pieces for other nodes, uploads and jobs of clients
//                 ─► learn(): what the cluster knows ─► fetch what should be here, report, forget
//   supervisor    ─► make_disks() ─► (fetch) ─► copy, or convert ─► images/disk-UUID
//
// Nothing here waits for a disk or another node on the caller's thread, but for one piece. A file
// is here because two nodes are to have it and this one is next, or because a VM here begins as it.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <tl/expected.hpp>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/images/fetch.hpp"
#include "runtime/images/files.hpp"
#include "runtime/images/jobs.hpp"
#include "runtime/images/verified_files.hpp"
#include "runtime/vm/host/warm_files.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::images {

class image_store {
 public:
  using clock = std::chrono::steady_clock;
  struct settings {
    std::string data_dir;  // absolute
    node_id self;
    std::shared_ptr<net::tls_credentials> tls;
    propose_fn propose;
    look_up_fn look_up;
    snapshot_fn snapshot;
    std::function<void(const char* level, const std::string&)> log;
    targets_fn targets = {};
    std::chrono::seconds forget_after{600};     // what no image names
    std::chrono::seconds passing_for{60};       // then the cluster is asked about pb::Image.passing
    std::chrono::milliseconds timeout{20'000};  // with clients: see jobs
  };
  explicit image_store(settings s);
  ~image_store();
  image_store(const image_store&) = delete;
  image_store& operator=(const image_store&) = delete;

  /// Errors: as system_error.
  [[nodiscard]] checked start(cluster_id cluster);
  /// Ends the threads; what is unfinished goes on after the next start.
  void stop();

  /// As jobs::is_open_to.
  [[nodiscard]] bool is_open_to(const pb::Query& q, const jobs::may_change& tenants) const {
    return jobs_.is_open_to(q, tenants);
  }
  [[nodiscard]] task_board& tasks() noexcept { return jobs_.board(); }
  /// As jobs::do_job.
  [[nodiscard]] tl::expected<pb::Image, error> do_job(const pb::JobStart& wanted,
                                                      job_watcher watcher) {
    return jobs_.do_job(wanted, std::move(watcher));
  }
  /// An Upload, a JobStart, a job_show or a job_end; one thread at a time. May write one piece.
  [[nodiscard]] pb::Answer answer(const pb::Query& q);
  /// The whole answer, in that memory (chunk.hpp), which bounds it.
  [[nodiscard]] slice read(const pb::FileRead& wanted, ref<buffer> memory) const;
  /// That was asked for. A backup stays while somebody reads it, and goes once they ask behind its
  /// end.
  void was_read(const pb::FileRead& wanted);

  /// All images and all nodes, as the cluster has them by now. `is_current`: this node has caught
  /// up with the cluster since its start. No file is deleted before that.
  void learn(const std::vector<pb::Image>& images, const std::vector<pb::Node>& nodes,
             bool is_current);
  /// Somebody waits for learn().
  [[nodiscard]] bool is_curious() const;
  /// What the cluster does not know of the files here, and images of which it is to see whether
  /// they have done their part; nothing: it knows everything.
  [[nodiscard]] std::optional<pb::Command> updates();
  /// Every second or so: progress, and what has become of use to nobody.
  void tick();

  /// See vm::supervisor_options. Any thread.
  void make_disks(std::vector<vm::disk_base> disks, std::function<void(vm::disks_made)> tell);

 private:
  struct known_file {
    std::string name;  // of an image that has it
    std::uint64_t bytes = 0;
    bool is_memory = false;
    bool listed = false;           // this node is said to have it
    std::vector<endpoint> places;  // of other nodes that have it and are there
  };
  struct fetching {
    bool urgent = false;  // a VM waits
    bool running = false;
    std::uint64_t done = 0;
    std::size_t failures = 0;
    std::string why;  // it did not work the last time
    clock::time_point not_before;
  };
  struct order {
    std::vector<vm::disk_base> disks;
    std::function<void(vm::disks_made)> tell;
    clock::time_point since;
    bool running = false;
    pb::Why memory_failure = {};  // it goes on without its files of vm::memory_format

    [[nodiscard]] bool needs(const vm::disk_base& d) const {
      return d.format != vm::memory_format || memory_failure.code() == pb::Why::NOTHING;
    }
  };

  void want(const std::string& hash, bool urgent);
  void fetch_some();
  [[nodiscard]] std::optional<std::string> next_to_fetch();
  void fetch_one(const std::string& hash);
  void make_some();
  [[nodiscard]] std::shared_ptr<order> next_order();
  [[nodiscard]] checked make(const vm::disk_base& disk) const;
  [[nodiscard]] checked fill(const vm::disk_base& disk, const std::string& path,
                             const progress_fn& progress) const;
  /// A copy_fn, in the thread of its job (offline_disks.cpp).
  [[nodiscard]] tl::expected<vm::snapshot_info, error> copy_unplaced(
      const pb::Vm& vm, const std::string& target, const progress_of_disk& progress);
  [[nodiscard]] checked copy_base(const pb::Vm& vm, const vm::disk_base& disk,
                                  const std::string& path, const progress_fn& progress);
  [[nodiscard]] std::string how_far(const order& o) const;
  [[nodiscard]] bool is_hopeless(const order& o) const;
  [[nodiscard]] std::vector<std::string> forget_unnamed();
  void note_owned();
  // image_store_memory.cpp
  [[nodiscard]] std::optional<pb::Why> why_no_memory(const order& o, const std::string& hash) const;
  void give_up_memory(order& o) const;
  [[nodiscard]] bool has_sound_memory(order& o);
  [[nodiscard]] std::optional<std::string> next_to_check();
  verified_files::verdict check_memory(const std::string& hash);

  const settings settings_;
  const store store_;
  verified_files sound_{store_};
  jobs jobs_;
  cluster_id cluster_;
  std::atomic<bool> stopping_{false};
  std::vector<std::thread> threads_;
  std::set<std::string> owned_;  // as the store has noted them; of start() and tick()

  mutable std::mutex mutex_;  // protects what follows; held for a moment
  std::condition_variable changed_;
  std::map<std::string, known_file> known_;           // by hash
  std::map<std::string, clock::time_point> passing_;  // when to ask about them, by name
  clock::time_point learned_;
  bool is_current_ = false;
  std::uint64_t incarnation_ = 0;
  std::map<std::string, fetching> wanted_;
  std::vector<std::shared_ptr<order>> orders_;
  std::map<std::string, clock::time_point> unnamed_;  // since when
  std::set<std::string> damaged_;  // files of memories that were, and have not come again
  std::set<std::string> found_;  // may be of another cluster: no image has named it since the start
};

}  // namespace blixard::images
