#include "actors/node_state/cluster_backup.hpp"

#include <algorithm>
#include <caf/after.hpp>
#include <caf/blocking_actor.hpp>
#include <caf/send.hpp>
#include <string>
#include <utility>

#include "actors/frames.hpp"
#include "actors/node_state/snapshot_worker.hpp"
#include "actors/post.hpp"
#include "actors/watchdog.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/storage/snapshots.hpp"
#include "runtime/images/task_board.hpp"

namespace blixard::actors {
namespace {

struct backup_source {
  std::uint64_t id = 0;
  state::snapshot_view view;
  std::shared_ptr<std::atomic<bool>> finished;
  pb::Who who;
};

class backup_sender final : public caf::blocking_actor {
 public:
  backup_sender(caf::actor_config& config, const links& to, const shared_info& info,
                backup_source source, const origin& first)
      : caf::blocking_actor(config),
        to_(to),
        info_(info),
        source_(std::move(source)),
        caller_(first) {}

  void act() override {
    try {
      send_chunks();
    } catch (...) {
      auto thrown = std::current_exception();
      (void)must_not_throw("backup")(thrown);
    }
  }

 private:
  void send_chunks() {
    background pace;
    storage::snapshot_encoder file{1, [this](std::span<const std::byte> bytes) {
                                     chunk_.append(reinterpret_cast<const char*>(bytes.data()),
                                                   bytes.size());
                                     return storage::result<void>{};
                                   }};
    // The membership is omitted, because it is meaningless to a cluster restored from the backup.
    auto done = file.start({.index = source_.view.index(), .term = source_.view.term()});
    const state::snapshot_context context{.cluster = info_.cluster, .conf = {}, .is_backup = true};
    const bool complete = source_.view.write(context, [&](std::span<const std::byte> bytes) {
      done = file.append(bytes);
      pace.sleep_if_slice_used();
      return chunk_.size() < backups::chunk_bytes || (answer(false), should_continue());
    });
    if (complete) {
      done = file.finish();
      answer(true);
      task_.done();
    }
    task_.cancel();
    CHECK(done.has_value());  // writing to memory cannot fail
    source_.finished->store(true, std::memory_order_release);
    release_view(std::move(source_.view), pace, info_);
  }

  void answer(bool last) {
    pb::Answer a;
    a.set_index(source_.view.index().value());
    a.set_term(source_.view.term().value());
    a.set_node(info_.self.value());
    auto& backup = *a.mutable_backup();
    backup.set_id(source_.id);
    backup.set_offset(offset_);
    offset_ += chunk_.size();
    backup.set_data(std::exchange(chunk_, {}));
    backup.set_last(last);
    post(to_.router, answers{{{caller_, answer_frame(caller_.request, a)}}});
  }

  /// Called after each chunk but the last. Returns true once the next chunk is requested, unless
  /// the task was stopped.
  bool should_continue() {
    if (!std::exchange(has_task_, true) && info_.tasks != nullptr) {
      pb::Task what;
      what.set_kind(pb::Task::CLUSTER_BACKUP);
      what.mutable_progress()->set_step(pb::Task::SENDING);
      task_ = info_.tasks->begin(std::move(what), principal::of_permitted(source_.who, info_.self));
    }
    task_.progress(pb::Task::SENDING, offset_, 0);
    if (!wait_for_request()) return false;
    const auto stop = task_.status().stop;
    if (stop)
      post(to_.router, answers{{{caller_, error_answer(caller_.request, *stop, info_.self)}}});
    return !stop;
  }

  /// Waits for the next request. Returns false on a timeout or if the process is exiting.
  bool wait_for_request() {
    constexpr std::chrono::milliseconds poll_interval{100};
    const auto until = std::chrono::steady_clock::now() + backups::idle_max;
    for (bool asked = false; !asked;) {
      receive(
          [&](const backup_chunk_request& next) {
            caller_ = next.from;
            asked = true;
          },
          caf::after(poll_interval) >> [] {});
      // End a stopped task even while the client is idle. The client gets the error with its next
      // request.
      if (const auto stop = task_.status().stop) task_.end(*stop);
      if (info_.is_exiting.load(std::memory_order_relaxed) ||
          (!asked && std::chrono::steady_clock::now() > until))
        return false;
    }
    return true;
  }

  const links& to_;
  const shared_info& info_;
  backup_source source_;
  origin caller_;
  std::string chunk_;
  std::uint64_t offset_ = 0;
  bool has_task_ = false;
  images::running_task task_;
};

}  // namespace

errc backups::begin(caf::actor_system& system, const origin& from, const pb::Who& who,
                    const state::machine& machine) {
  remove_finished();
  if (open_.size() >= open_max) return errc::overloaded;
  // Ids are unique across incarnations, so a request for a previous process's backup is never
  // answered from this state.
  last_id_ = std::max(last_id_ + 1, net::monotonic_ns());
  auto finished = std::make_shared<std::atomic<bool>>(false);
  auto made = system.spawn<backup_sender>(
      to_, info_, backup_source{last_id_, machine.view(), finished, who}, from);
  open_.push_back({last_id_, std::move(made), std::move(finished)});
  return errc::ok;
}

errc backups::send_next(const origin& from, std::uint64_t id) {
  remove_finished();
  const auto it = std::ranges::find(open_, id, &open_backup::id);
  if (it == open_.end()) return errc::not_found;
  caf::anon_send(it->sender, backup_chunk_request{from});
  return errc::ok;
}

void backups::remove_finished() {
  std::erase_if(open_,
                [](const open_backup& o) { return o.finished->load(std::memory_order_acquire); });
}

}  // namespace blixard::actors
