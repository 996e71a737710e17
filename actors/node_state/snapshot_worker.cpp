#include "actors/node_state/snapshot_worker.hpp"

#include <caf/actor_system.hpp>
#include <caf/event_based_actor.hpp>

#include <optional>
#include <utility>

#include "actors/watchdog.hpp"
#include "messages/check.hpp"
#include "runtime/base/os/background.hpp"
#include "runtime/base/os/heap.hpp"
#include "runtime/consensus/member/disk_writer.hpp"
#include "runtime/consensus/member/startup.hpp"
#include "runtime/consensus/storage/compression.hpp"

namespace blixard::actors {
namespace {

bool is_exiting(const shared_info& info) { return info.is_exiting.load(std::memory_order_relaxed); }

class encoder final : public caf::event_based_actor {
 public:
  encoder(caf::actor_config& config, const shared_info& info, wal_actor to,
          state::snapshot_view view, state::snapshot_context context)
      : caf::event_based_actor(config),
        info_(info),
        to_(std::move(to)),
        view_(std::move(view)),
        context_(std::move(context)) {
    set_exception_handler(must_not_throw("snapshot"));
  }

  caf::behavior make_behavior() override {
    pace_.emplace();
    monitor(to_);
    set_down_handler([this](const caf::down_msg&) { quit(); });
    send(this, flush_atom::value);
    return {[this](flush_atom) { encode(); },
            [this](const write_snapshot_file& f) { file(f.write_job); }};
  }
  void on_exit() override { to_ = nullptr; }

 private:
  void encode() {
    storage::packer packed;
    view_->write(context_, [&](std::span<const std::byte> chunk) {
      packed.add(chunk);
      pace_->sleep_if_slice_used();
      return !is_exiting(info_);
    });
    if (is_exiting(info_)) {
      release_view(*std::exchange(view_, std::nullopt), *pace_, info_);
      quit();
      return;
    }
    snapshot snap{.index = view_->index(),
                  .term = view_->term(),
                  .conf = context_.conf,
                  .data = packed.finish()};
    // Release the old state before the file is written.
    release_view(*std::exchange(view_, std::nullopt), *pace_, info_);
    send(to_, store_snapshot{std::move(snap), caf::actor_cast<caf::actor>(this)});
  }
  void file(const std::shared_ptr<snapshot_write_job>& write_job) {
    write_job->fill();
    send(to_, snapshot_file_written{write_job});
    quit();
  }

  const shared_info& info_;
  wal_actor to_;
  std::optional<state::snapshot_view> view_;
  state::snapshot_context context_;
  std::optional<background> pace_;  // constructed on the worker thread
};

class loader final : public caf::event_based_actor {
 public:
  loader(caf::actor_config& config, const shared_info& info, state_actor to, slice bytes)
      : caf::event_based_actor(config), info_(info), to_(std::move(to)), bytes_(std::move(bytes)) {
    set_exception_handler(must_not_throw("snapshot"));
  }

  caf::behavior make_behavior() override {
    pace_.emplace();
    monitor(to_);
    set_down_handler([this](const caf::down_msg&) { quit(); });
    send(this, flush_atom::value);
    return {[this](flush_atom) { load(); }, [this](machine_loaded& m) { drop(*m.machine); }};
  }
  void on_exit() override { to_ = nullptr; }

 private:
  void load() {
    auto loaded = consensus::load_state(std::exchange(bytes_, {}));
    if (!loaded) CHECK_EQ(loaded.error().message, std::string{});
    send(to_, machine_loaded{std::make_shared<state::machine>(std::move(loaded->machine)),
                             caf::actor_cast<caf::actor>(this)});
  }

  // Frees the replaced state machine. A view keeps its data alive, so that the data can be freed
  // gradually.
  void drop(state::machine& old) {
    auto all = old.view();
    old = state::machine{};
    release_view(std::move(all), *pace_, info_);
    quit();
  }

  const shared_info& info_;
  state_actor to_;
  slice bytes_;
  std::optional<background> pace_;  // constructed on the worker thread
};

}  // namespace

// The pauses protect other threads, but would delay the process's exit by seconds when there are
// millions of objects.
void release_view(state::snapshot_view view, background& pace, const shared_info& info) {
  if (is_exiting(info)) return leak_at_exit(std::move(view));
  view.dispose([&] {
    if (!is_exiting(info)) pace.throttle_freeing();
  });
}

void spawn_snapshot_loader(caf::actor_system& system, const shared_info& info,
                           const state_actor& to, slice bytes) {
  system.spawn<loader, caf::detached>(info, to, std::move(bytes));
}

void spawn_snapshot_encoder(caf::actor_system& system, const shared_info& info, const wal_actor& to,
                            state::snapshot_view view, state::snapshot_context context) {
  system.spawn<encoder, caf::detached>(info, to, std::move(view), std::move(context));
}

}  // namespace blixard::actors
