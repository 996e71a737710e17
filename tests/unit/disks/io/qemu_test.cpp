// Tests the relay with QEMU's real block layer, configured as for a VM.
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>
#include <optional>

#include "tests/unit/disks/child.hpp"
#include "tests/unit/disks/gate.hpp"
#include "tests/unit/disks/guarded_vm.hpp"

namespace blixard::disks {
namespace {

using namespace test;

constexpr std::uint64_t qemu_disk_bytes = 32 * limits::MiB;
constexpr std::uint64_t chunk_bytes = 256 * limits::KiB;

constexpr const char* relayed_disk =
    "driver=raw,discard=unmap,file.driver=nbd,file.server.type=fd,file.server.str=3";

bool is_installed(const std::string& program) {
  return std::system(("command -v " + program + " >/dev/null").c_str()) == 0;
}

/// The node that holds the replica, running in a child process.
class other_node {
 public:
  explicit other_node(const directory& data) : data_(data) { start(); }
  void start() {
    process_.emplace(
        std::vector<std::string>{DISKS_TEST_NODE, data_.path(), std::to_string(port_)});
    port_ = static_cast<std::uint16_t>(std::stoi(process_->await("\n")));
  }
  [[nodiscard]] child& process() { return *process_; }
  [[nodiscard]] std::uint16_t port() const { return port_; }

 private:
  const directory& data_;
  std::uint16_t port_ = 0;
  std::optional<child> process_;
};

/// Runs qemu-io with the same disk configuration as a VM. Repeatedly issues 16 concurrent writes
/// and then flushes.
class qemu {
 public:
  explicit qemu(guarded_vm& vm)
      : process_({"qemu-io", "--image-opts", relayed_disk}, vm.take_qemu_end()) {}
  void begin() {
    process_.await(prompt);
    thread_ = std::thread{[this] { run(); }};
  }
  /// Simulate QMP "stop" and "cont".
  void stop() { gate_.close(); }
  void resume_guest() { gate_.open(); }
  [[nodiscard]] bool await_more(std::uint32_t batches = 3) const {
    const auto goal = done_ + batches;
    for (int i = 0; i < 2'000 && done_ < goal; ++i)
      std::this_thread::sleep_for(std::chrono::milliseconds{10});
    return done_ >= goal;
  }
  void end() {
    ending_ = true;
    thread_.join();
    process_.write_input("quit\n");
    process_.end();
  }
  [[nodiscard]] const std::string& problem() const { return problem_; }

 private:
  static constexpr const char* prompt = "qemu-io> ";

  void run_command(const std::string& command) {
    process_.write_input(command + "\n");
    if (const auto output = process_.await(prompt); !output.empty()) problem_ = output;
  }
  void run() {
    for (std::uint32_t i = 1; !ending_; ++i) {
      const gate::pass running{gate_};
      for (std::uint32_t k = 0; k < 16; ++k) {
        const auto place =
            // Pairs of concurrent writes overlap, and must still leave the replicas equal.
            (i * 8 + k / 2) * 7 % (qemu_disk_bytes / chunk_bytes);
        run_command("aio_write -q -P " + std::to_string((i + k) % 255 + 1) + " " +
                    std::to_string(place * chunk_bytes) + (k % 4 == 0 ? " 256k" : " 4k"));
      }
      run_command("aio_flush");
      run_command("flush");
      done_ = i;
    }
  }

  child process_;
  gate gate_;
  std::atomic<bool> ending_{false};
  std::atomic<std::uint32_t> done_{0};
  std::string problem_;
  std::thread thread_;
};

TEST(qemu, writes_continue_and_both_replicas_end_up_equal_after_any_remote_failure) {
  if (!is_installed("qemu-io")) GTEST_SKIP() << "no qemu-io (package qemu-utils)";
  directory local, remote;
  other_node other{remote};
  cable network{other.port()};
  small_cluster cluster_state{qemu_disk_bytes};
  cluster_state.add_copy(2, network.address());
  guarded_vm vm{cluster_state, local.path(), qemu_disk_bytes};
  qemu q{vm};
  q.stop();
  vm.start([&] { q.stop(); }, [&] { q.resume_guest(); });
  ASSERT_TRUE(vm.await_begin() && cluster_state.is_in_sync(2)) << vm.why(2);
  q.begin();

  const auto survives = [&](const char* what, const auto& fault, const auto& healing) {
    SCOPED_TRACE(what);
    ASSERT_TRUE(q.await_more());
    fault();
    ASSERT_TRUE(q.await_more()) << "QEMU's writes must continue";
    EXPECT_FALSE(cluster_state.is_in_sync(2));
    healing();
    ASSERT_TRUE(vm.await_in_sync(2)) << vm.why(2);
  };
  survives(
      "killed", [&] { other.process().end(SIGKILL); }, [&] { other.start(); });
  survives(
      "suspended", [&] { other.process().signal(SIGSTOP); },
      [&] { other.process().signal(SIGCONT); });
  survives(
      "cut off", [&] { network.cut(); }, [&] { network.restore(); });
  EXPECT_TRUE(q.await_more());
  q.end();
  EXPECT_EQ(q.problem(), "");
  EXPECT_TRUE(content(data_in(local)) == content(data_in(remote)));
}

TEST(qemu, reads_what_it_has_written_and_discarded) {
  if (!is_installed("qemu-io")) GTEST_SKIP() << "no qemu-io (package qemu-utils)";
  const directory local;
  small_cluster cluster_state{qemu_disk_bytes};
  guarded_vm vm{cluster_state, local.path(), qemu_disk_bytes};
  vm.start();
  ASSERT_TRUE(vm.await_begin());
  std::vector<std::string> words{"qemu-io", "--image-opts", relayed_disk};
  for (const char* command :
       {"write -q -P 7 1M 20M", "discard -q 2M 18M", "read -q -P 7 1M 1M", "read -q -P 0 2M 18M",
        "write -q -P 8 1048579 5", "read -q -P 8 1048579 5", "length"})
    words.insert(words.end(), {"-c", command});
  child q{words, vm.take_qemu_end()};
  EXPECT_EQ(q.await(" MiB"), "32") << "an error is printed before the length";
}

TEST(qemu, skips_the_holes_of_a_large_disk) {
  if (!is_installed("qemu-img")) GTEST_SKIP() << "no qemu-img (package qemu-utils)";
  constexpr std::uint64_t large = std::uint64_t{4} << 40U;
  const directory local;
  std::filesystem::create_directories(directory_of(local.path(), disk_uuid));
  std::ofstream{data_in(local)}.seekp(large / 2) << std::string(65'536, 'a');
  small_cluster cluster_state{large};
  guarded_vm vm{cluster_state, local.path(), large};
  child map{{"qemu-img", "map", "--output=json", "--image-opts", relayed_disk}, vm.take_qemu_end()};
  const auto extents = nlohmann::json::parse(map.await("]") + "]");
  ASSERT_EQ(extents.size(), 3U) << extents;
  EXPECT_EQ(extents[0]["zero"], true);
  EXPECT_EQ(extents[1]["data"], true);
  EXPECT_EQ(extents[1]["start"], large / 2);
  EXPECT_EQ(extents[1]["length"], 65'536);
}

}  // namespace
}  // namespace blixard::disks
