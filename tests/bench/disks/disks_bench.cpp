// Measures the cost of a replicated disk. `qemu-img bench` runs on the relay, with a replica in
// another process on this host, and on three baselines: a plain file with direct I/O through QEMU's
// threads, the same through io_uring, and a quorum of two local files (the storage cost of two
// replicas). `scattered_write` compares two patterns on the relay, and `relay_request` measures the
// relay alone.
#include <benchmark/benchmark.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <string>
#include <thread>
#include <vector>

#include "tests/bench/counted.hpp"
#include "tests/bench/disks/delayed_link.hpp"
#include "tests/unit/disks/relay_by_hand.hpp"

namespace blixard::disks {
namespace {

using namespace test;

constexpr std::uint64_t disk_bytes = 512 * limits::MiB;
constexpr std::uint64_t large_disk_bytes = 100 * limits::GiB;

struct request {
  std::uint64_t bytes;
  std::uint64_t step;
  int count;
  int depth;
  bool writes = false;
  int flush_every = 0;  // 0: never
};

std::string file_options(const std::string& prefix, const std::string& path, const char* aio) {
  return prefix + "driver=file," + prefix + "filename=" + path + "," + prefix + "aio=" + aio;
}

/// Returns the seconds that `qemu-img bench` reports, or a negative value if it failed.
double measure(const request& r, const std::string& image, const unique_fd& socket = {}) {
  using std::to_string;
  std::vector<std::string> args{"qemu-img",
                                "bench",
                                "--image-opts",
                                "-t",
                                "none",
                                "-s",
                                to_string(r.bytes),
                                "-S",
                                to_string(r.step),
                                "-c",
                                to_string(r.count),
                                "-d",
                                to_string(r.depth),
                                image};
  if (r.writes)
    args.insert(args.end() - 1,
                {"-w", "--pattern=1", "--flush-interval=" + to_string(r.flush_every)});
  child run{args, socket};
  run.await("Run completed in ");
  const auto seconds = run.await(" seconds");
  return seconds.empty() ? -1 : std::atof(seconds.c_str());
}

double measure_replicated(const request& r, guarded_vm& vm) {
  if (!vm.await_begin() || !vm.await_in_sync(2)) return -1;
  const auto seconds = measure(
      r, "driver=raw,file.driver=nbd,file.server.type=fd,file.server.str=3", vm.take_qemu_end());
  vm.relay().qemu_ended();
  return vm.await([](const auto& now) { return now.finished; }) ? seconds : -1;
}

/// Creates a replica's data file without holes, and returns its path.
std::string filled_disk(const directory& node) {
  const auto file = replica_file::open(node.path(), disk_uuid, disk_bytes, "{}").value();
  const std::vector<std::byte> block(limits::MiB, std::byte{1});
  for (std::uint64_t at = 0; at < disk_bytes; at += block.size()) CHECK(file.write(at, block));
  CHECK(file.sync());
  file.evict();
  return data_in(node);
}

double median(std::vector<double> of) {
  std::ranges::nth_element(of, of.begin() + static_cast<std::ptrdiff_t>(of.size() / 2));
  return of[of.size() / 2];
}

/// Measures all configurations on the same files in each iteration. A ratio above 1 means that the
/// replicated disk is faster. `round_trip` is added on the way to the replica.
void run(benchmark::State& state, const request& r, std::chrono::microseconds round_trip = {}) {
  const directory here, there;
  const auto local = filled_disk(here);
  std::map<std::string, std::string> baselines{
      {"to_threads", "driver=raw," + file_options("file.", local, "threads")},
      {"to_io_uring", "driver=raw," + file_options("file.", local, "io_uring")},
      {"to_two_files", "driver=quorum,vote-threshold=2,read-pattern=fifo," +
                           file_options("children.0.", local, "threads") + "," +
                           file_options("children.1.", filled_disk(there), "threads")}};
  if (!r.writes) baselines.erase("to_two_files");
  child node{{DISKS_TEST_NODE, there.path(), "0"}};
  small_cluster known{disk_bytes};
  const auto port = static_cast<std::uint16_t>(std::stoi(node.await("\n")));
  const bench::delayed_link link{port, round_trip};
  known.add_copy(2, "127.0.0.1:" + std::to_string(round_trip.count() == 0 ? port : link.port()));
  std::map<std::string, std::vector<double>> ratios;
  for (auto _ : state) {
    const auto seconds = [&] {
      guarded_vm vm{known, here.path(), disk_bytes};
      vm.start();
      return measure_replicated(r, vm);
    }();
    state.SetIterationTime(seconds / r.count);
    ratios["per_second"].push_back(r.count / seconds);
    for (const auto& [name, image] : baselines) {
      const auto baseline = measure(r, image);
      if (std::min(baseline, seconds) < 0) return state.SkipWithError("qemu-img bench failed");
      ratios[name].push_back(baseline / seconds);
    }
  }
  for (const auto& [name, all] : ratios) state.counters[name] = median(all);
}

/// qemu-img has no random pattern. This step visits the blocks in a scattered order instead.
constexpr std::uint64_t scatter = 40'503 * page_bytes;
constexpr std::uint64_t large = limits::MiB;

void scattered_read_depth_1(benchmark::State& state) { run(state, {4096, scatter, 5'000, 1}); }
void scattered_read_depth_16(benchmark::State& state) { run(state, {4096, scatter, 30'000, 16}); }
void scattered_read_depth_128(benchmark::State& state) { run(state, {4096, scatter, 30'000, 128}); }
/// The argument is the round trip to the replica, in milliseconds.
void distant_write_depth_128(benchmark::State& state) {
  run(state, {4096, 4096, 3'000, 128, true}, std::chrono::milliseconds{state.range()});
}
void distant_synced_write(benchmark::State& state) {
  run(state, {4096, 4096, 100, 1, true, 1}, std::chrono::milliseconds{state.range()});
}
/// Keeps every core busy with a thread in the relay's scheduling group.
void read_on_busy_cores(benchmark::State& state) {
  std::vector<std::jthread> load(std::thread::hardware_concurrency());
  for (auto& thread : load)
    thread = std::jthread{[](const std::stop_token& stop) {
      while (!stop.stop_requested()) {
      }
    }};
  run(state, {4096, scatter, 2'000, 1});
}
void sequential_read(benchmark::State& state) { run(state, {large, large, 1'024, 8}); }
void synced_write(benchmark::State& state) { run(state, {4096, 4096, 500, 1, true, 1}); }
/// Uses 257 requests, because qemu-img waits for the last flush only if another request follows it.
void sequential_write(benchmark::State& state) { run(state, {large, large, 257, 8, true, 64}); }

/// Returns the seconds for 4 KiB writes to a new disk of 100 GiB, once both replicas need intents.
double write_to_large_disk(std::uint64_t step) {
  const directory here, there;
  child node{{DISKS_TEST_NODE, there.path(), "0"}};
  small_cluster known{large_disk_bytes};
  known.add_copy(2, "127.0.0.1:" + node.await("\n"));
  guarded_vm vm{known, here.path(), large_disk_bytes};
  vm.start();
  const auto has_intents = [](const directory& of) {
    return std::filesystem::exists(directory_of(of.path(), disk_uuid) + "/intents");
  };
  if (!vm.await([&](const auto&) { return has_intents(here) && has_intents(there); })) return -1;
  return measure_replicated({4096, step, 1'500, 16, true}, vm);
}

/// The same for a plain file, in which the file system alone makes the difference.
double write_to_large_file(std::uint64_t step) {
  const directory here;
  (void)replica_file::open(here.path(), disk_uuid, large_disk_bytes, "{}").value();
  return measure({4096, step, 1'500, 16, true},
                 "driver=raw," + file_options("file.", data_in(here), "threads"));
}

/// Compares writes that each go to another region of 64 MiB with writes within two regions.
void scattered_write(benchmark::State& state) {
  std::vector<double> ratios, plain_ratios;
  for (auto _ : state) {
    const auto far = write_to_large_disk(64 * limits::MiB);
    const auto near = write_to_large_disk(64 * limits::KiB);
    const auto plain_far = write_to_large_file(64 * limits::MiB);
    const auto plain_near = write_to_large_file(64 * limits::KiB);
    if (std::min({far, near, plain_far, plain_near}) < 0)
      return state.SkipWithError("qemu-img bench failed");
    state.SetIterationTime(far);
    ratios.push_back(near / far);
    plain_ratios.push_back(plain_near / plain_far);
  }
  state.counters["to_two_regions"] = median(ratios);
  state.counters["plain_to_two_regions"] = median(plain_ratios);
}

/// A disk with one replica is a plain file that QEMU's threads serve. This compares them, and Linux
/// AIO, with io_uring. Writes go to an empty file, so each allocates its blocks.
void run_on_plain_file(benchmark::State& state, const request& r) {
  std::map<std::string, std::vector<double>> ratios;
  const directory filled;
  const auto data = filled_disk(filled);
  const auto seconds_with = [&](const char* aio) {
    const directory empty;
    (void)replica_file::open(empty.path(), disk_uuid, large_disk_bytes, "{}").value();
    return measure(r, "driver=raw," + file_options("file.", r.writes ? data_in(empty) : data, aio));
  };
  for (auto _ : state) {
    const auto baseline = seconds_with("io_uring");
    for (const char* aio : {"threads", "native"}) {
      const auto seconds = seconds_with(aio);
      if (std::min(baseline, seconds) < 0) return state.SkipWithError("qemu-img bench failed");
      ratios[aio].push_back(baseline / seconds);
    }
    state.SetIterationTime(baseline / r.count);
  }
  for (const auto& [name, all] : ratios) state.counters[name] = median(all);
}
void plain_read(benchmark::State& state) { run_on_plain_file(state, {4096, scatter, 20'000, 16}); }
void plain_small_write(benchmark::State& state) {
  run_on_plain_file(state, {4096, large, 4'000, 16, true});
}
void plain_large_write(benchmark::State& state) {
  run_on_plain_file(state, {large, large, 128, 8, true});
}

BENCHMARK(plain_read)->UseManualTime()->Iterations(7);
BENCHMARK(plain_small_write)->UseManualTime()->Iterations(7);
BENCHMARK(plain_large_write)->UseManualTime()->Iterations(7);
BENCHMARK(scattered_read_depth_1)->UseManualTime()->Iterations(7);
BENCHMARK(scattered_read_depth_16)->UseManualTime()->Iterations(7);
BENCHMARK(scattered_read_depth_128)->UseManualTime()->Iterations(7);
BENCHMARK(distant_write_depth_128)->UseManualTime()->Iterations(3)->Arg(1)->Arg(5);
BENCHMARK(distant_synced_write)->UseManualTime()->Iterations(3)->Arg(1)->Arg(5);
BENCHMARK(read_on_busy_cores)->UseManualTime()->Iterations(7);
BENCHMARK(sequential_read)->UseManualTime()->Iterations(7);
BENCHMARK(synced_write)->UseManualTime()->Iterations(7);
BENCHMARK(sequential_write)->UseManualTime()->Iterations(7);
BENCHMARK(scattered_write)->UseManualTime()->Iterations(7);

/// Measures the round trip of one 4 KiB write, from the relay's socket to a replica, in one thread.
void relay_request(benchmark::State& state) {
  test::relay_by_hand relay;
  for (int i = 0; i < 200; ++i) relay.write();
  const bench::counted cost{state};
  for (auto _ : state) relay.write();
}
BENCHMARK(relay_request)->UseRealTime();

}  // namespace
}  // namespace blixard::disks
