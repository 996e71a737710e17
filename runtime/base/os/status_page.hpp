// The status page: the node's key status values in shared memory. Any thread can read them without
// sending a message, and any process can read them through a read-only mapping, even while the node
// hangs. The page occupies four cache lines:
//
//   line 0   header   magic, version, pid, process start time, node id and cluster id
//   line 1   flags    is_leader, initialized, leader_id, term, cluster_size: separate atomics
//   line 2   raft     sequence number, then the group of values that the raft actor writes
//   line 3   state    sequence number, then the group of values that the node-state actor writes
//
// Each group has one writer at a time, and the two writers never write the same word. The flags
// have a separate line because they change only with elections: a reader that polls `is_leader`
// keeps that line in its cache even while `commit` changes a million times a second.
//
// Each group is protected by a sequence lock, whose number is odd during a write. Every word is an
// atomic, so there is no data race under the C++ memory model or for ThreadSanitizer:
//   writer: seq = odd (relaxed); words (release); seq = even (release)
//   reader: seq (acquire); words (acquire); seq again (relaxed); retry unless equal and even
// A reader that sees any word of a write synchronises with that word's release store. It therefore
// also sees the odd sequence number stored earlier, and retries. On x86-64 all of these accesses
// are plain loads and stores. This is the fence-free variant from Boehm, "Can seqlocks get along
// with programming language memory models?", 2012.
//
// `read()` reads the state group first and the raft group second. Because `commit` is published
// before the state machine receives the entries, a reader never sees applied > commit.
//
// The node's threads use a page in memory, so that they never wait for a drive. A thread copies it
// to the file that other processes map: at once when a flag changes, and otherwise every 50 ms.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <utility>

#include "messages/errc.hpp"
#include "messages/ids.hpp"

namespace blixard {

enum class status_role : std::uint64_t { follower = 0, candidate = 1, leader = 2, learner = 3 };

inline constexpr std::size_t status_phases = 9;  // the number of pb::Phase values

/// The values that the raft actor publishes, in one atomic update.
struct raft_status {
  blixard::term term;
  node_id leader;  // 0 if no leader is known
  log_index commit;
  log_index last;  // last index in the log
  status_role role = status_role::follower;
  std::uint64_t cluster_size = 0;  // voters in the current configuration
  /// CLOCK_MONOTONIC time of the last message from the leader (on the leader: from a quorum), or 0
  /// if there has been none.
  std::uint64_t leader_contact_ns = 0;

  friend bool operator==(const raft_status&, const raft_status&) = default;
};

/// The values that the node-state actor publishes, in one atomic update.
struct state_status {
  log_index applied;
  std::uint64_t keys = 0;                          // keys in the key-value store
  std::array<std::uint32_t, status_phases> vms{};  // VMs in the cluster, by pb::Phase
  /// 1 once this process has applied the log up to a commit index received from its leader.
  std::uint32_t initialized = 0;

  friend bool operator==(const state_status&, const state_status&) = default;
};

/// A consistent copy of each group, with state.applied <= raft.commit. The members are declared in
/// the order in which they must be read.
struct status_snapshot {
  state_status state;
  raft_status raft;
};

namespace detail {

/// A sequence lock around a trivially copyable value whose size is a multiple of 8 bytes. The top
/// of this file describes the protocol.
template <class T>
class alignas(64) seqlocked {
  static_assert(std::is_trivially_copyable_v<T> && sizeof(T) % 8 == 0 &&
                std::has_unique_object_representations_v<T>);

 public:
  /// Only one thread may call this.
  void write(const T& value) noexcept {
    // A writer that was killed during a write left an odd number; `| 1` keeps it odd.
    const auto odd = sequence_.load(std::memory_order_relaxed) | 1;
    sequence_.store(odd, std::memory_order_relaxed);
    for_each_word([this, source = reinterpret_cast<const std::byte*>(&value)](std::size_t i) {
      std::uint64_t word;
      std::memcpy(&word, source + i * sizeof word, sizeof word);
      words_[i].store(word, std::memory_order_release);
    });
    sequence_.store(odd + 1, std::memory_order_release);
  }
  /// Makes one attempt to read. Returns false if a write was in progress, in which case `out` is
  /// unspecified. Thread-safe.
  [[nodiscard]] bool try_read(T& out) const noexcept {
    const auto before = sequence_.load(std::memory_order_acquire);
    for_each_word([this, target = reinterpret_cast<std::byte*>(&out)](std::size_t i) {
      const auto word = words_[i].load(std::memory_order_acquire);
      std::memcpy(target + i * sizeof word, &word, sizeof word);
    });
    return (before & 1) == 0 && sequence_.load(std::memory_order_relaxed) == before;
  }
  /// Returns the number of writes since the group was created.
  [[nodiscard]] std::uint64_t writes() const noexcept {
    return sequence_.load(std::memory_order_relaxed) / 2;
  }

 private:
  static constexpr std::size_t word_count = sizeof(T) / sizeof(std::uint64_t);
  /// Unrolls the loop so that each word is copied directly to its destination. Collecting the words
  /// in an array first causes a store-forwarding stall (22 ns instead of 7 ns to read both groups).
  template <class F>
  [[gnu::always_inline]] static void for_each_word(F&& f) noexcept {
    [&f]<std::size_t... I>(std::index_sequence<I...>) __attribute__((always_inline)) {
      (f(I), ...);
    }
    (std::make_index_sequence<word_count>{});
  }

  std::atomic<std::uint64_t> sequence_{0};
  std::array<std::atomic<std::uint64_t>, word_count> words_{};
};

struct alignas(64) status_page_header {
  std::atomic<std::uint64_t> magic{0};
  std::atomic<std::uint32_t> version{0};
  std::atomic<std::uint32_t> pid{0};
  std::atomic<std::uint64_t> start_ticks{
      0};  // The start time of `pid` (field 22 of /proc/PID/stat), which detects a reused pid.
  std::atomic<std::uint64_t> node{0};
  std::atomic<std::uint64_t> cluster{0};
};
struct alignas(64) status_flags {
  std::atomic<std::uint64_t> is_leader{0};
  std::atomic<std::uint64_t> initialized{0};
  std::atomic<std::uint64_t> leader{0};
  std::atomic<std::uint64_t> term{0};
  std::atomic<std::uint64_t> cluster_size{0};
};
struct status_page_layout {
  status_page_header header;
  status_flags flags;
  seqlocked<raft_status> raft;
  seqlocked<state_status> state;
};
// Other programs may rely on this layout, which runtime/base/README.md documents.
static_assert(sizeof(status_page_layout) == 256 && offsetof(status_page_layout, flags) == 64 &&
              offsetof(status_page_layout, raft) == 128 &&
              offsetof(status_page_layout, state) == 192);
static_assert(offsetof(status_page_header, pid) == 12 &&
              offsetof(status_page_header, cluster) == 32 &&
              offsetof(status_flags, initialized) == 8 && offsetof(status_flags, term) == 24);
static_assert(std::atomic<std::uint64_t>::is_always_lock_free, "shared between processes");

/// Reads both groups. Returns nullopt after `attempts` failed attempts, which happens if the writer
/// was killed during a write.
[[nodiscard]] std::optional<status_snapshot> read_status(const status_page_layout& page,
                                                         std::uint64_t attempts) noexcept;

}  // namespace detail

/// This process's status page. It cannot be moved, because readers hold references to it for as
/// long as the node runs.
class status_page {
 public:
  /// Creates a page in memory only, for tests, the simulator and nodes without a data directory.
  status_page();
  /// Creates or reuses the file `path` (4 KiB, mode 0644). The file is never
  /// replaced, so a monitor's mapping stays valid when the node restarts. Errors: disk_full;
  /// internal, with the path and the reason.
  [[nodiscard]] static tl::expected<std::unique_ptr<status_page>, error> create(
      const std::string& path, node_id node, cluster_id cluster);
  ~status_page();
  status_page(const status_page&) = delete;
  status_page& operator=(const status_page&) = delete;

  // --- Writers

  /// Called by the page's creator once a new node has been admitted to a cluster.
  void set_cluster(cluster_id cluster) noexcept;
  /// Only the raft actor may call this.
  void set_raft(const raft_status& value) noexcept;
  /// Only the node-state actor may call this.
  void set_state(const state_status& value) noexcept;

  /// Writes to the file and syncs it, to see how long the drive takes. Thread-safe.
  void probe_drive() const noexcept;

  // --- Single values. Each is one relaxed load, from any thread. The value was true at some recent
  // moment and implies nothing about other values; use read() to get values that belong together.

  [[nodiscard]] bool is_leader() const noexcept {
    return page_->flags.is_leader.load(std::memory_order_relaxed) != 0;
  }
  [[nodiscard]] bool initialized() const noexcept {
    return page_->flags.initialized.load(std::memory_order_relaxed) != 0;
  }
  [[nodiscard]] node_id leader() const noexcept {
    return node_id{page_->flags.leader.load(std::memory_order_relaxed)};
  }
  [[nodiscard]] blixard::term term() const noexcept {
    return blixard::term{page_->flags.term.load(std::memory_order_relaxed)};
  }
  [[nodiscard]] std::uint64_t cluster_size() const noexcept {
    return page_->flags.cluster_size.load(std::memory_order_relaxed);
  }

  // --- Groups, from any thread. These spin, and then yield, only while a write is in progress.

  [[nodiscard]] raft_status raft() const noexcept;
  [[nodiscard]] state_status state() const noexcept;
  [[nodiscard]] status_snapshot read() const noexcept;

  // --- Counters for the metrics, from any thread

  /// Returns the number of group writes by this process.
  [[nodiscard]] std::uint64_t writes() const noexcept {
    return page_->raft.writes() + page_->state.writes();
  }
  /// Returns the number of reads through this object that overlapped a write and were retried.
  [[nodiscard]] std::uint64_t rereads() const noexcept {
    return rereads_.load(std::memory_order_relaxed);
  }

 private:
  class published_file;
  void set_flag(std::atomic<std::uint64_t>& flag, std::uint64_t now) noexcept;

  const std::unique_ptr<detail::status_page_layout> page_;
  std::unique_ptr<published_file> file_;  // null if the page is in memory only
  // Updated only on the slow path. It has its own cache line, away from `page_`, which every reader
  // loads.
  alignas(64) mutable std::atomic<std::uint64_t> rereads_{0};
};

/// A read-only view of another process's status page.
class status_page_reader {
 public:
  /// Errors: not_found (no such file), unsupported (a different layout version), invalid_argument
  /// (not a status page).
  [[nodiscard]] static tl::expected<status_page_reader, error> open(const std::string& path);
  status_page_reader(status_page_reader&& o) noexcept;
  status_page_reader& operator=(status_page_reader&& o) noexcept;
  ~status_page_reader();

  /// Returns nullopt if the writer was stopped or killed during a write.
  [[nodiscard]] std::optional<status_snapshot> read() const noexcept;
  [[nodiscard]] bool is_leader() const noexcept;
  [[nodiscard]] bool initialized() const noexcept;
  [[nodiscard]] std::uint32_t pid() const noexcept;
  [[nodiscard]] node_id node() const noexcept;
  [[nodiscard]] blixard::cluster_id cluster() const noexcept;
  /// Returns true if the process that wrote the page still exists (same pid and start time). After
  /// the writer exits, the page keeps its last values.
  [[nodiscard]] bool is_writer_alive() const;

 private:
  explicit status_page_reader(const detail::status_page_layout* page) noexcept : page_(page) {}
  const detail::status_page_layout* page_;
};

}  // namespace blixard
