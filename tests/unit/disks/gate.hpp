// Simulates QMP "stop" and "cont" for a fake guest. Every guest request passes through the gate;
// close() blocks new requests and returns once no request is in flight.
#pragma once

#include <condition_variable>
#include <mutex>

namespace blixard::disks::test {

class gate {
 public:
  /// Held while a request is in flight. The constructor blocks while the gate is closed.
  class pass {
   public:
    explicit pass(gate& g) : through_(g) {
      std::unique_lock lock{g.mutex_};
      g.changed_.wait(lock, [&g] { return !g.closed_; });
      ++g.inside_;
    }
    ~pass() {
      const std::scoped_lock lock{through_.mutex_};
      --through_.inside_;
      through_.changed_.notify_all();
    }
    pass(const pass&) = delete;
    pass& operator=(const pass&) = delete;

   private:
    gate& through_;
  };

  void close() {
    std::unique_lock lock{mutex_};
    closed_ = true;
    changed_.wait(lock, [this] { return inside_ == 0; });
  }
  void open() {
    const std::scoped_lock lock{mutex_};
    closed_ = false;
    changed_.notify_all();
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  bool closed_ = false;
  int inside_ = 0;
};

}  // namespace blixard::disks::test
