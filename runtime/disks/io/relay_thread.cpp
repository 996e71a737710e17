#include "runtime/disks/io/relay_thread.hpp"

#include <sys/eventfd.h>
#include <unistd.h>

#include <atomic>
#include <mutex>
#include <utility>

#include "runtime/base/os/worker.hpp"
#include "runtime/disks/io/relay_shell.hpp"

namespace blixard::disks {
namespace {

unique_fd make_event() { return unique_fd{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)}; }

void signal(const unique_fd& event) {
  const std::uint64_t one = 1;
  [[maybe_unused]] const auto n = ::write(event.get(), &one, sizeof one);
}

}  // namespace

class relay_thread::impl {
 public:
  ~impl() {
    thread_.request_stop();
    signal(wake_);
  }

  tl::expected<void, error> start(settings s) {
    if (!wake_ || !updated_)
      return tl::unexpected(
          make_error(errc::unavailable, "no file descriptors are available for the disk relay"));
    auto shell = relay_shell::open(std::move(s), wake_.get(), freeze_->is_frozen);
    if (!shell) return tl::unexpected(shell.error());
    shell_ = std::move(*shell);
    return thread_.start([this] { run(); });
  }

  /// Runs `change` under the mutex and wakes the thread.
  template <class F>
  void post(F&& change) {
    {
      const std::scoped_lock lock{mutex_};
      change();
    }
    signal(wake_);
  }

  [[nodiscard]] int updates_fd() const noexcept { return updated_.get(); }
  updates take_updates() {
    std::uint64_t count = 0;
    [[maybe_unused]] const auto n = ::read(updated_.get(), &count, sizeof count);
    const std::scoped_lock lock{mutex_};
    updates taken = updates_;
    updates_.notes.clear();
    return taken;
  }

  // Protected by mutex_:
  relay_shell::commands commands_;

  /// Any thread may set the flag, and then signals `wake`.
  struct freeze_request {
    std::atomic<bool> is_frozen{false};
    const unique_fd wake = make_event();
  };
  const std::shared_ptr<freeze_request> freeze_ = std::make_shared<freeze_request>();

 private:
  void run() {
    relay_shell::commands now;
    for (;;) {
      shell_->wait();
      if (thread_.is_stopping()) return;
      const bool frozen = freeze_->is_frozen;
      {
        const std::scoped_lock lock{mutex_};
        // Orders that arrive during a freeze stay queued until the thaw.
        if (!frozen && !shell_->is_frozen())
          now = std::exchange(commands_, {.qemu_ended = commands_.qemu_ended});
      }
      if (frozen || shell_->is_frozen()) {
        shell_->freeze(frozen);
        continue;
      }
      shell_->turn(now);
      if (shell_->take_changed()) publish();
    }
  }

  void publish() {
    {
      const std::scoped_lock lock{mutex_};
      auto notes = std::move(updates_.notes);
      auto& from = shell_->updates();
      for (auto& note : from.notes) notes.push_back(std::move(note));
      from.notes.clear();
      updates_ = from;
      updates_.notes = std::move(notes);
    }
    signal(updated_);
  }

  const unique_fd& wake_ = freeze_->wake;
  const unique_fd updated_ = make_event();
  std::mutex mutex_;
  updates updates_;  // protected by mutex_
  std::unique_ptr<relay_shell> shell_;
  worker thread_{"blixard-relay"};
};

relay_thread::relay_thread(std::unique_ptr<impl> i) : impl_(std::move(i)) {}
relay_thread::~relay_thread() = default;

tl::expected<std::unique_ptr<relay_thread>, error> relay_thread::start(settings s) {
  auto made = std::make_unique<impl>();
  if (auto ok = made->start(std::move(s)); !ok) return tl::unexpected(ok.error());
  return std::unique_ptr<relay_thread>{new relay_thread(std::move(made))};
}

void relay_thread::decide(replication::decision d) {
  impl_->post([&] { impl_->commands_.decided = std::move(d); });
}
void relay_thread::paused(std::uint32_t pause_request) {
  impl_->post([&] { impl_->commands_.paused = pause_request; });
}
void relay_thread::close() {
  impl_->post([&] { impl_->commands_.close = true; });
}
void relay_thread::reopen(std::vector<disk> disks) {
  impl_->post([&] { impl_->commands_.reopen = std::move(disks); });
}
void relay_thread::keep_mark(replication::mark_id mark, replication::mark_id spared) {
  impl_->post([&] { impl_->commands_.keep = {mark, spared}; });
}
void relay_thread::suppress_pauses(bool suppressed) {
  impl_->post([&] { impl_->commands_.suppress_pauses = suppressed; });
}
std::function<void(bool)> relay_thread::freeze_switch() const {
  return [request = impl_->freeze_](bool frozen) {
    request->is_frozen = frozen;
    signal(request->wake);
  };
}
void relay_thread::qemu_ended() {
  impl_->post([&] { impl_->commands_.qemu_ended = true; });
}
int relay_thread::updates_fd() const noexcept { return impl_->updates_fd(); }
relay_thread::updates relay_thread::take_updates() { return impl_->take_updates(); }

}  // namespace blixard::disks
