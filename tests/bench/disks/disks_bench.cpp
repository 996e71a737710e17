// Measures the cost of a second disk replica. `qemu-img bench` runs on three configurations: a
// plain file, a quorum of two local files (the storage cost of two replicas), and a local file with
// a replica on another node, which is a separate process on this host. `relay_request` measures the
// relay alone.
#include <benchmark/benchmark.h>

#include <algorithm>
#include <cstdlib>
#include <string>
#include <vector>

#include "tests/bench/counted.hpp"
#include "tests/unit/disks/relay_by_hand.hpp"

namespace blixard::disks {
namespace {

using namespace test;

constexpr std::uint64_t disk_bytes = 512 * limits::MiB;

const std::string quorum = "driver=quorum,vote-threshold=2,read-pattern=fifo,";

std::string file(int child, const std::string& path) {
  const auto name = "children." + std::to_string(child);
  return name + ".driver=file," + name + ".filename=" + path + ",";
}

struct request {
  const char* bytes;
  const char* count;
  const char* depth;
  const char* flush_every;  // null for a read benchmark
};

/// Returns the seconds that `qemu-img bench` reports, or a negative value if it failed.
double measure(const request& r, const std::string& image, const unique_fd& socket = {}) {
  std::vector<std::string> args{"qemu-img", "bench", "--image-opts", "-t", "writeback", "-s",
                                r.bytes,    "-c",    r.count,        "-d", r.depth};
  if (r.flush_every != nullptr) {
    args.emplace_back("-w");
    args.emplace_back(std::string{"--flush-interval="} + r.flush_every);
  }
  args.push_back(image);
  child run{args, socket};
  run.await("Run completed in ");
  const auto seconds = run.await(" seconds");
  return seconds.empty() ? -1 : std::atof(seconds.c_str());
}

double measure_replicated(const request& r, const std::string& directory_here,
                          const directory& there) {
  child node{{DISKS_TEST_NODE, there.path(), "0"}};
  small_cluster known{disk_bytes};
  known.add_copy(2, "127.0.0.1:" + node.await("\n"));
  guarded_vm vm{known, directory_here, disk_bytes};
  vm.start();
  if (!vm.await_begin() || !known.is_in_sync(2)) return -1;
  const auto socket = vm.take_qemu_end();
  return measure(r,
                 quorum + file(0, vm.path()) +
                     "children.1.driver=nbd,children.1.server.type=fd,children.1.server.str=3",
                 socket);
}

double median(std::vector<double> of) {
  std::ranges::nth_element(of, of.begin() + static_cast<std::ptrdiff_t>(of.size() / 2));
  return of[of.size() / 2];
}

/// Measures all three configurations in each iteration. A ratio above 1 means that the replicated
/// disk is faster.
void run(benchmark::State& state, const request& r) {
  const auto requests = std::atof(r.count);
  std::vector<double> to_plain, to_two_files;
  for (auto _ : state) {
    const directory here, there, replicated;
    const auto fresh = [](const directory& in,
                          const char* name) {  // a sparse file: neither cached nor allocated
      const auto path = in.path() + name;
      std::ofstream out{path};
      std::filesystem::resize_file(path, disk_bytes);
      return path;
    };
    const auto plain = measure(r, "driver=file,filename=" + fresh(here, "/a"));
    const auto seconds = measure_replicated(r, replicated.path(), there);
    const auto two_files =
        measure(r, quorum + file(0, fresh(here, "/b")) + file(1, fresh(there, "/b")));
    if (std::min({plain, seconds, two_files}) < 0)
      return state.SkipWithError("qemu-img bench failed");
    state.SetIterationTime(seconds / requests);
    to_plain.push_back(plain / seconds);
    to_two_files.push_back(two_files / seconds);
  }
  state.counters["to_plain"] = median(to_plain);
  state.counters["to_two_files"] = median(to_two_files);
}

void synced_write(benchmark::State& state) { run(state, {"4096", "500", "1", "1"}); }
/// Uses 257 requests, because qemu-img waits for the last flush only if another request follows it.
void sequential_write(benchmark::State& state) { run(state, {"1048576", "257", "8", "64"}); }
void read(benchmark::State& state) { run(state, {"4096", "20000", "4", nullptr}); }

BENCHMARK(synced_write)->UseManualTime()->Iterations(5);
BENCHMARK(sequential_write)->UseManualTime()->Iterations(5);
BENCHMARK(read)->UseManualTime()->Iterations(5);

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
