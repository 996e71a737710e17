#include "runtime/disks/io/relay_thread.hpp"

#include <sys/eventfd.h>
#include <unistd.h>

#include <mutex>
#include <thread>
#include <utility>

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
    give([this] { stopping_ = true; });
    if (thread_.joinable()) thread_.join();
  }

  tl::expected<void, error> start(settings s) {
    if (!wake_ || !told_)
      return tl::unexpected(make_error(errc::unavailable, "no descriptors for the disks' relay"));
    auto shell = relay_shell::open(std::move(s), wake_.get());
    if (!shell) return tl::unexpected(shell.error());
    shell_ = std::move(*shell);
    thread_ = std::thread{[this] { run(); }};
    return {};
  }

  /// Changes what the thread sees next.
  template <class F>
  void give(F&& change) {
    {
      const std::scoped_lock lock{mutex_};
      change();
    }
    signal(wake_);
  }

  [[nodiscard]] int updates_fd() const noexcept { return told_.get(); }
  updates take_updates() {
    std::uint64_t count = 0;
    [[maybe_unused]] const auto n = ::read(told_.get(), &count, sizeof count);
    const std::scoped_lock lock{mutex_};
    updates taken = updates_;
    updates_.notes.clear();
    return taken;
  }

  // Under mutex_:
  relay_shell::orders orders_;
  bool frozen_ = false;

 private:
  void run() {
    relay_shell::orders now;
    for (;;) {
      shell_->wait();
      bool frozen = false;
      {
        const std::scoped_lock lock{mutex_};
        if (stopping_) return;
        frozen = frozen_;
        // What was said meanwhile is heard afterwards.
        if (!frozen && !shell_->is_frozen())
          now = std::exchange(orders_, {.qemu_ended = orders_.qemu_ended});
      }
      if (frozen || shell_->is_frozen()) {
        shell_->freeze(frozen);
        continue;
      }
      shell_->turn(now);
      if (shell_->take_changed()) tell();
    }
  }

  void tell() {
    {
      const std::scoped_lock lock{mutex_};
      auto notes = std::move(updates_.notes);
      auto& from = shell_->updates();
      for (auto& note : from.notes) notes.push_back(std::move(note));
      from.notes.clear();
      updates_ = from;
      updates_.notes = std::move(notes);
    }
    signal(told_);
  }

  const unique_fd wake_ = make_event();
  const unique_fd told_ = make_event();
  std::mutex mutex_;
  bool stopping_ = false;  // under mutex_
  updates updates_;        // under mutex_
  std::unique_ptr<relay_shell> shell_;
  std::thread thread_;
};

relay_thread::relay_thread(std::unique_ptr<impl> i) : impl_(std::move(i)) {}
relay_thread::~relay_thread() = default;

tl::expected<std::unique_ptr<relay_thread>, error> relay_thread::start(settings s) {
  auto made = std::make_unique<impl>();
  if (auto ok = made->start(std::move(s)); !ok) return tl::unexpected(ok.error());
  return std::unique_ptr<relay_thread>{new relay_thread(std::move(made))};
}

void relay_thread::decide(replication::decision d) {
  impl_->give([&] { impl_->orders_.decided = std::move(d); });
}
void relay_thread::paused(std::uint32_t pause_request) {
  impl_->give([&] { impl_->orders_.paused = pause_request; });
}
void relay_thread::close() {
  impl_->give([&] { impl_->orders_.close = true; });
}
void relay_thread::reopen(std::vector<disk> disks) {
  impl_->give([&] { impl_->orders_.reopen = std::move(disks); });
}
void relay_thread::spare_guest(bool spared) {
  impl_->give([&] { impl_->orders_.spare_guest = spared; });
}
void relay_thread::freeze(bool frozen) {
  impl_->give([&] { impl_->frozen_ = frozen; });
}
void relay_thread::qemu_ended() {
  impl_->give([&] { impl_->orders_.qemu_ended = true; });
}
int relay_thread::updates_fd() const noexcept { return impl_->updates_fd(); }
relay_thread::updates relay_thread::take_updates() { return impl_->take_updates(); }

}  // namespace blixard::disks
