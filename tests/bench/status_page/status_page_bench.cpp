// Compares reading the node's status page (`hot`) with reading a struct behind a shared_mutex
// (`ordinary`, which exists only in this file).
//
// The plain benchmarks have one or two readers. The *_while_written benchmarks have one reader and
// a thread that writes a million times a second; writes_per_s is the achieved rate. The writer has
// a dedicated core, because a descheduled writer causes no contention. items_per_second counts the
// reads of all readers; allocs, locks and lock_waits are per read.
//
// In status_beside_writer, two threads read and one of them also writes. A third thread would
// distort the result on two cores: a descheduled reader would always hold the lock and starve the
// writer.
//
// never_torn checks every word of each read, in one variant a billion times. torn_control shows
// that this check does detect torn reads when there is no sequence number.
#include <benchmark/benchmark.h>
#include <sched.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <chrono>
#include <cstdint>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <thread>
#include <utility>

#include "runtime/base/os/atomic_value.hpp"
#include "runtime/base/os/status_page.hpp"
#include "tests/bench/counted.hpp"

namespace {

using namespace blixard;
using bench::counted;

struct ordinary {
  mutable std::shared_mutex mutex;
  status_snapshot status;

  [[nodiscard]] status_snapshot read() const {
    const std::shared_lock lock(mutex);
    return status;
  }
  [[nodiscard]] bool is_leader() const {
    const std::shared_lock lock(mutex);
    return status.raft.role == status_role::leader;
  }
  void write(const raft_status& value) {
    const std::unique_lock lock(mutex);
    status.raft = value;
  }
};
struct hot {
  status_page page;

  [[nodiscard]] status_snapshot read() const { return page.read(); }
  [[nodiscard]] bool is_leader() const { return page.is_leader(); }
  void write(const raft_status& value) { page.set_raft(value); }
};

/// Returns a value whose fields are all derived from `n`.
raft_status raft_of(std::uint64_t n) {
  return {.term = term{n},
          .leader = node_id{n},
          .commit = log_index{n},
          .last = log_index{n},
          .role = static_cast<status_role>(n % 4),
          .cluster_size = n,
          .leader_contact_ns = n};
}

/// Pins the calling thread for this object's lifetime: the writer to the last available core, and
/// readers to the other cores. Does nothing on a single core.
class cpu_pin {
 public:
  enum class who : std::uint8_t { reader, writer };

  explicit cpu_pin(who w) {
    ::sched_getaffinity(0, sizeof before_, &before_);
    if (CPU_COUNT(&before_) < 2) return;
    int last = CPU_SETSIZE - 1;
    while (!CPU_ISSET(last, &before_)) --last;
    cpu_set_t mine = before_;
    if (w == who::writer) CPU_ZERO(&mine);
    w == who::writer ? CPU_SET(last, &mine) : CPU_CLR(last, &mine);
    ::sched_setaffinity(0, sizeof mine, &mine);
  }
  cpu_pin(const cpu_pin&) = delete;
  cpu_pin& operator=(const cpu_pin&) = delete;
  ~cpu_pin() { ::sched_setaffinity(0, sizeof before_, &before_); }

 private:
  cpu_set_t before_{};
};

/// Writes every microsecond on another thread until it is destroyed.
template <class T>
class writer {
 public:
  explicit writer(T& target) : thread_([this, &target] { run(target); }) {}
  ~writer() {
    stop_.store(true);
    thread_.join();
  }
  [[nodiscard]] double writes_per_s() const {
    const std::chrono::duration<double> passed = clock::now() - began_;
    return static_cast<double>(writes_.load(std::memory_order_relaxed)) / passed.count();
  }

 private:
  using clock = std::chrono::steady_clock;
  void run(T& target) {
    const cpu_pin place(cpu_pin::who::writer);
    std::uint64_t n = 0;
    auto next = clock::now();
    while (!stop_.load(std::memory_order_relaxed)) {
      target.write(raft_of(++n));
      writes_.store(n, std::memory_order_relaxed);
      next += std::chrono::microseconds(1);
      while (clock::now() < next) {
      }
    }
  }
  const clock::time_point began_ = clock::now();
  std::atomic<bool> stop_{false};
  alignas(64) std::atomic<std::uint64_t> writes_{0};
  std::thread thread_;
};

/// Runs a writer for the duration of a benchmark. The first reader thread owns the writer.
template <class T>
class written {
 public:
  written(benchmark::State& state, T& target)
      : state_(state),
        writer_(state.thread_index() == 0 ? std::make_unique<writer<T>>(target) : nullptr) {}
  ~written() {
    state_.SetItemsProcessed(state_.iterations());
    if (writer_) state_.counters["writes_per_s"] = writer_->writes_per_s();
  }

 private:
  benchmark::State& state_;
  std::unique_ptr<writer<T>> writer_;  // before place_, to start on all cores
  cpu_pin place_{cpu_pin::who::reader};
};

template <class T>
T& shared() {
  static T one;
  return one;
}

template <class T>
void flag(benchmark::State& state) {
  const auto& target = shared<T>();
  const counted costs(state);
  for (auto _ : state) benchmark::DoNotOptimize(target.is_leader());
}
BENCHMARK(flag<ordinary>)->Threads(1)->Threads(2)->UseRealTime();
BENCHMARK(flag<hot>)->Threads(1)->Threads(2)->UseRealTime();

template <class T>
void flag_while_written(benchmark::State& state) {
  auto& target = shared<T>();
  const written<T> running(state, target);
  const counted costs(state);
  for (auto _ : state) benchmark::DoNotOptimize(target.is_leader());
}
BENCHMARK(flag_while_written<ordinary>)->Threads(1)->UseRealTime();
BENCHMARK(flag_while_written<hot>)->Threads(1)->UseRealTime();

template <class T>
void status(benchmark::State& state) {
  const auto& target = shared<T>();
  const counted costs(state);
  for (auto _ : state) benchmark::DoNotOptimize(target.read());
}
BENCHMARK(status<ordinary>)->Threads(1)->Threads(2)->UseRealTime();
BENCHMARK(status<hot>)->Threads(1)->Threads(2)->UseRealTime();

template <class T>
void status_while_written(benchmark::State& state) {
  auto& target = shared<T>();
  const written<T> running(state, target);
  const counted costs(state);
  for (auto _ : state) benchmark::DoNotOptimize(target.read());
}
BENCHMARK(status_while_written<ordinary>)->Threads(1)->UseRealTime();
BENCHMARK(status_while_written<hot>)->Threads(1)->UseRealTime();

/// Lets a reader thread also write, at most a million times a second. Missed writes are skipped.
template <class T>
class writes_when_due {
 public:
  writes_when_due(benchmark::State& state, T& target) : state_(state), target_(target) {}
  ~writes_when_due() {
    const std::chrono::duration<double> passed = clock::now() - began_;
    state_.counters["writes_per_s"] = static_cast<double>(writes_) / passed.count();
  }
  void write_if_due() {
    const auto now = clock::now();
    if (now < next_) return;
    target_.write(raft_of(++writes_));
    next_ = std::max(next_ + std::chrono::microseconds(1), now);
  }

 private:
  using clock = std::chrono::steady_clock;
  benchmark::State& state_;
  T& target_;
  std::uint64_t writes_ = 0;
  const clock::time_point began_ = clock::now();
  clock::time_point next_ = began_;
};

template <class T>
void status_beside_writer(benchmark::State& state) {
  constexpr unsigned reads_per_clock_check = 16;  // the clock costs as much as several reads
  auto& target = shared<T>();
  const counted costs(state);
  if (state.thread_index() != 0) {
    for (auto _ : state) benchmark::DoNotOptimize(target.read());
    return;
  }
  writes_when_due<T> writes(state, target);
  unsigned reads = 0;
  for (auto _ : state) {
    benchmark::DoNotOptimize(target.read());
    if (++reads % reads_per_clock_check == 0) writes.write_if_due();
  }
}
BENCHMARK(status_beside_writer<ordinary>)->Threads(2)->UseRealTime();
BENCHMARK(status_beside_writer<hot>)->Threads(2)->UseRealTime();

template <class T>
void write(benchmark::State& state) {
  T target;
  raft_status value;
  const counted costs(state);
  for (auto _ : state) {
    value.commit = value.commit.next();
    target.write(value);
    benchmark::ClobberMemory();
  }
}
BENCHMARK(write<ordinary>);
BENCHMARK(write<hot>);

// ---------------------------------------------------------------- torn reads

/// The control: the same fields as separate atomic words, without a sequence number.
struct unguarded {
  static constexpr std::size_t word_count = sizeof(raft_status) / sizeof(std::uint64_t);
  std::array<std::atomic<std::uint64_t>, word_count> words{};

  [[nodiscard]] status_snapshot read() const {
    std::array<std::uint64_t, word_count> copy{};
    for (std::size_t i = 0; i < word_count; ++i) copy[i] = words[i].load(std::memory_order_acquire);
    return {.state = {}, .raft = std::bit_cast<raft_status>(copy)};
  }
  void write(const raft_status& value) {
    const auto copy = std::bit_cast<std::array<std::uint64_t, word_count>>(value);
    for (std::size_t i = 0; i < word_count; ++i) words[i].store(copy[i], std::memory_order_release);
  }
};

/// Returns the number of reads that mix words from different writes.
template <class T>
std::uint64_t count_torn(benchmark::State& state) {
  auto& target = shared<T>();
  target.write(raft_of(0));
  const written<T> running(state, target);
  std::uint64_t torn = 0;
  for (auto _ : state) {
    const auto raft = target.read().raft;
    torn += raft == raft_of(raft.commit.value()) ? 0U : 1U;
  }
  state.counters["torn"] = static_cast<double>(torn);
  return torn;
}
void never_torn(benchmark::State& state) {
  if (count_torn<hot>(state) != 0) state.SkipWithError("a torn read");
}
BENCHMARK(never_torn)->UseRealTime();
BENCHMARK(never_torn)->Iterations(1'000'000'000)->UseRealTime();
void torn_control(benchmark::State& state) { count_torn<unguarded>(state); }
BENCHMARK(torn_control)->UseRealTime();

// ---------------------------------------------------------------- atomically replaced values

struct members {
  std::array<std::uint64_t, 32> words{};
};
struct ordinary_members {
  mutable std::mutex mutex;
  std::shared_ptr<const members> value;

  [[nodiscard]] std::shared_ptr<const members> load() const {
    const std::lock_guard lock(mutex);
    return value;
  }
  void write(const raft_status& /*unused*/) {
    auto next = std::make_shared<const members>();
    const std::lock_guard lock(mutex);
    value = std::move(next);
  }
};
struct hot_members {
  atomic_value<members> value;

  [[nodiscard]] std::shared_ptr<const members> load() const { return value.load(); }
  void write(const raft_status& /*unused*/) { value.store(std::make_shared<const members>()); }
};

template <class T>
void members_while_written(benchmark::State& state) {
  auto& target = shared<T>();
  const written<T> running(state, target);
  const counted costs(state);
  for (auto _ : state) benchmark::DoNotOptimize(target.load());
}
BENCHMARK(members_while_written<ordinary_members>)->Threads(1)->UseRealTime();
BENCHMARK(members_while_written<hot_members>)->Threads(1)->UseRealTime();

}  // namespace
